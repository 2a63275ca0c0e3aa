//go:build unix

package kubecheck

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/stretchr/testify/require"
)

// rollOutAndEvict restarts the members as fast as Kubernetes allows, behind a DNS cache.
func rollOutAndEvict(s *site) {
	s.install(3)
	certificates := s.field("secret/"+s.name+"-certs", ".data")
	s.trivet("exec", "--", "cluster", "transfer", s.id(1)) // the leader then stops right after a follower has moved
	s.run("helm", s.helmUpgrade("env.TRIVET_LOG_FORMAT=json")...)
	s.awaitHealthy(3)
	require.Equal(s.t, certificates, s.field("secret/"+s.name+"-certs", ".data"))

	cached := false
	for ordinal := range 3 {
		id := s.id(ordinal)
		resolve := func() string {
			return s.kubectl("exec", s.load.pod, "--", "/work/writer", "resolve", id+"."+s.name+"-members")
		}
		old := s.field("pod/"+id, ".status.podIP")
		s.await("the eviction", func() bool { return s.evict(id) == nil })
		resolve()
		require.ErrorContains(s.t, s.evict(s.id((ordinal+1)%3)), "disruption budget")
		s.await("a new address", func() bool {
			address := s.field("pod/"+id, ".status.podIP")
			return address != "" && address != old
		})
		cached = cached || strings.Contains(resolve(), "["+old+"]")
	}
	s.awaitHealthy(3)
	require.True(s.t, cached, "the cluster's DNS never returned an old address: enable its cache, or leave out this step")
}

func (s *site) evict(pod string) error {
	return s.pipe(fmt.Sprintf(`{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":%q}}`, pod),
		"create", "--raw", "/api/v1/namespaces/"+s.namespace+"/pods/"+pod+"/eviction", "-f=-")
}

// previousInstallation follows the previous release's manual, up to the Secret. It takes the repository and the namespace.
const previousInstallation = `
trivet=$("$1/tools/scripts/previous-release")
cp -r "${trivet%/*}/source/deploy/kubernetes" old
cp -r "$1/deploy/kubernetes" new
members=trivet-members.$2.svc
"$trivet" cert init trivet-0=trivet-0.$members trivet-1=trivet-1.$members trivet-2=trivet-2.$members
mkdir archives
for n in 0 1 2; do tar -cf archives/trivet-$n.tar -C certs/trivet-$n .; done
`

// upgradeManifests applies today's manifests over those of the previous release, and then operates that cluster.
func upgradeManifests(s *site) {
	s.release, s.name = "trivet", "trivet"
	prepare := exec.Command("sh", "-ec", previousInstallation, "sh", s.root, s.namespace)
	prepare.Dir = s.dir
	out, err := prepare.CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	s.kubectl("create", "secret", "generic", "trivet-certs", "--from-file=archives")
	s.applyManifests("old", *previousImage)
	s.trivet("token", "writer", "--", "--write", keyPrefix)
	s.startLoad()
	s.applyManifests("new", *image)
	s.awaitHealthy(3)

	s.trivet("token", "web", "--", "--write", "carts/")
	s.edit("new/client.yaml", `image: trivet:.*`, "image: "+*image)
	s.kubectl("create", "-f=new/client.yaml")
	s.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/web", "--timeout=5m")
	require.NotContains(s.t, s.kubectl("logs", "web"), "world-readable")

	s.trivet("scale", "5", "--yes")
	s.refuses("conflict", "kubectl", "apply", "--server-side", "-k=new/closed")
	s.trivet("rotate-ca", "--yes")
	s.stopLoad()
	s.startLoad()
	s.trivet("rotate-ca", "--clients-ready", "--yes")
	s.loseVolume(4)
	s.trivet("replace", s.id(4), "--yes")
	s.trivet("scale", "3", "--yes")
	s.kubectl("apply", "--server-side", "-k=new/closed")
	s.awaitHealthy(3)
}

func (s *site) applyManifests(dir, image string) {
	s.adaptManifests(dir, image)
	s.kubectl("apply", "--server-side", "-f", dir+"/rollout-policy.yaml")
	s.kubectl("apply", "--server-side", "-k", dir+"/closed")
	s.kubectl("rollout", "status", "statefulset/trivet", "--timeout=10m")
}

// adaptManifests makes a copy of the manifests fit a small test cluster.
func (s *site) adaptManifests(dir, image string) {
	members, policy := dir+"/open/trivet.yaml", dir+"/rollout-policy.yaml"
	s.edit(members, `image: trivet:.*`, "image: "+image)
	s.edit(members, `cpu: 500m`, "cpu: 50m")
	s.edit(members, `(?s) +affinity:.*?\}\n`, "")
	// The policy must not affect an installation in another namespace.
	s.edit(policy, `trivet-rollout`, s.namespace)
	s.edit(policy, `matchConstraints:`, "$0\n    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: "+s.namespace+"}}")
}

func (s *site) edit(file, pattern, replacement string) {
	path := filepath.Join(s.dir, file)
	text, err := os.ReadFile(path)
	require.NoError(s.t, err)
	require.Regexp(s.t, pattern, string(text))
	require.NoError(s.t, os.WriteFile(path, regexp.MustCompile(pattern).ReplaceAll(text, []byte(replacement)), 0o600))
}
