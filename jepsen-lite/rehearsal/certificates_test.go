package rehearsal

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
)

// The procedures that depend on where the CA is kept: a total loss, an unwritable directory, and pods without a shell.

var (
	saveCA        = from("start-a-cluster.md", "mkdir -p saved-ca && cp certs/n1/ca.crt certs/n1/ca.key saved-ca")
	saveNewCA     = from("rotate-the-ca.md", "mkdir -p saved-ca && cp new/n1/ca.crt new/n1/ca.key saved-ca")
	certInitSaved = from("restore-into-a-new-cluster.md", "trivet cert init --dir new --authority saved-ca n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")

	// The plugin runs these in pods.
	podSwitchCA = quote{"kubernetes.md", "cat saved-ca/ca.crt saved-ca/ca.key | trivet cert renew /var/lib/trivet/certs --authority -"}
	podList     = from("kubernetes.md", "kubectl trivet backups").with("backups", "backup list")
	podRestore  = from("kubernetes.md", "kubectl trivet restore --tokens").plus("--yes")
)

// loseEverything leaves only saved-ca and a backup, whose target it returns, and bootstraps a cluster from the former.
// The clients keep their CA certificate and token.
func (s *site) loseEverything() (target string) {
	target = fmt.Sprint("offsite", s.dirs)
	saved, lost := s.clients.acknowledged(), s.members
	s.retry(backUp.with("/mnt/backups", target))
	s.lose(lost...)
	s.clients.rewind(saved)
	s.delete("certs")
	s.members = nil
	for _, old := range lost {
		s.delete(old.certs())
		s.members = append(s.members, s.install(old.id, old.host))
	}
	s.run(certInitSaved.with(exampleHosts, list(s.members, " ", (*machine).namedAPI)))
	s.copy("new", "certs")
	s.delete("new")
	for _, m := range s.members {
		s.copy("certs/"+m.id, m.certs())
	}
	s.bootstrap()
	return target
}

func (s *site) restoreAfterTotalLoss() {
	s.retry(s.interrupted(restoreTarget.with("TARGET", s.loseEverything()).plus("--tokens")))
	s.clients.away.Store(false)
}

func (s *site) restorePods() {
	target := s.loseEverything()
	require.Regexp(s.t, `[0-9a-f]+-[0-9a-f]{8}`, s.retry(s.inRestorePod(podList, target)), "the list names no archive")
	s.retry(s.inRestorePod(podRestore, target))
	s.clients.away.Store(false)
}

// inRestorePod turns a call of the plugin into a command that has the variables of restore.yaml, and no client directory.
func (s *site) inRestorePod(call quote, target string) quote {
	local := strings.NewReplacer("s3://BUCKET/trivet", target, "https://trivet:7071", s.members[0].url(), "/credentials", "certs/admin", "/tmp", ".")
	script := "unset TRIVET_CERTS; "
	for _, v := range regexp.MustCompile(`\{name: (TRIVET_\w+), value: (\S+)\}`).FindAllStringSubmatch(s.manifest("restore.yaml"), -1) {
		script += "export " + v[1] + "=" + local.Replace(v[2]) + "; "
	}
	return call.with("kubectl ", script)
}

func (s *site) manifest(name string) string {
	text, err := os.ReadFile(filepath.Join("..", "..", "deploy", "kubernetes", name))
	require.NoError(s.t, err)
	return string(text)
}

// renewWithoutWriting moves a member that cannot save the certificate for its new address. Without ca.key, another voter signs it.
func (s *site) renewWithoutWriting() {
	m := pick(s.rnd, s.members)
	obstacle := m.certs() + "/api.crt.next" // permissions would not stop root
	require.NoError(s.t, os.Mkdir(s.path(obstacle), 0o700))
	before := s.read(m.certs() + "/api.crt")
	s.move(m)
	s.delete(m.certs() + "/ca.key")
	s.move(m)
	require.Equal(s.t, before, s.read(m.certs()+"/api.crt"))
	s.delete(obstacle)
	s.copyCAKey(m)
	s.restart(m)
	require.NotEqual(s.t, before, s.read(m.certs()+"/api.crt"))
}

// rotatePodCA switches all pods to the new CA before the first of them restarts.
func (s *site) rotatePodCA() {
	s.run(certInitNew.with(exampleHosts, list(s.members, " ", (*machine).namedAPI)))
	s.run(trustNewCA)
	s.distributeCA()
	s.run(saveNewCA.with("n1", s.members[0].id))
	for _, m := range s.members {
		s.run(podSwitchCA.with("/var/lib/trivet/certs", m.certs()))
		s.copy("new/"+m.id, "certs/"+m.id) // the Secret
	}
	s.settle()
	for _, m := range slices.Backward(s.members) {
		s.stop(m)
		s.remountVolume(m)
		s.start(m)
		s.settle()
	}
	s.copy("new/admin/ca.crt", "certs/admin/ca.crt")
	s.distributeCA()
	s.delete("new")
}

// remountVolume opens a pod's files to its group, as the kubelet does for fsGroup, and runs its init container's script.
func (s *site) remountVolume(m *machine) {
	script := regexp.MustCompile(`(?s)- \|\n(.*?)\n +env:`).FindStringSubmatch(s.manifest("closed/closed.yaml"))
	require.NotNil(s.t, script)
	s.run(quote{"kubernetes.md", "set -e; chmod -R g+rwX " + m.dir + "\n" + script[1]}.with("/var/lib/trivet", m.dir))
}
