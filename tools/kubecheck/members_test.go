//go:build unix

package kubecheck

import (
	"strings"

	"github.com/stretchr/testify/require"
)

// scaleRelease also checks that Helm cannot change the number of members, or delete a volume.
func scaleRelease(s *site) {
	s.install(3)
	original := s.volumes()
	s.refuses("run kubectl trivet scale 5 first", "helm", s.helmUpgrade("members=5")...)
	s.refuses("cannot become unsecured", "helm", s.helmUpgrade("secured=false")...)
	s.interrupt("scale", "5")
	s.awaitHealthy(5)
	s.refuses("the cluster has 5 members", "helm", s.helmUpgrade()...)
	s.run("helm", s.helmUpgrade("members=5")...)
	s.awaitHealthy(5)
	s.refuses("kubectl trivet scale", "kubectl", "patch", "statefulset", s.name, `--patch={"spec":{"replicas":3}}`)
	s.refuses("kubectl", "helm", "rollback", s.release, "1") // the conflict or the policy names the plugin
	s.refuses("not confirmed", "trivet", "scale", "3")
	s.interrupt("scale", "3")
	s.awaitHealthy(3)
	s.stopLoad()

	s.uninstall()
	require.Equal(s.t, original, s.volumes())
	s.refuses("set members to 3", "helm", s.helmUpgrade("members=5")...)
	s.run("helm", s.helmUpgrade()...)
	s.awaitHealthy(3)
	s.startLoad()
}

func replaceMember(s *site) {
	s.install(3)
	s.refuses("is running", "trivet", "replace", s.id(1), "--yes")
	s.refuses("needs no recovery", "trivet", "recover", s.id(1), "--yes", "--force")
	s.loseVolume(0)
	s.awaitStatus("no more may fail")
	s.refuses("did you mean "+s.id(0), "trivet", "replace", s.id(1), "--yes")
	s.refuses("does not exist", "trivet", "replace", "trivet-0", "--yes")
	s.refuses("not confirmed", "trivet", "replace", s.id(0))

	// A rollout must wait for the replacement, or the writer would fail.
	s.run("helm", s.helmUpgrade("env.TRIVET_LOG_FORMAT=json")...)
	s.await("the rollout to pause", func() bool { return strings.Contains(s.kubectl("get", "events"), "the rollout is paused") })
	s.interrupt("replace", s.id(0))
	s.awaitHealthy(3)
}

func recoverQuorum(s *site, members int) {
	s.install(members)
	for ordinal := range members/2 + 1 {
		s.awaitWrites() // with a bare quorum left, every acknowledged write reaches the survivors
		s.loseVolume(ordinal)
	}
	s.await("no ready pod", func() bool { return s.field("statefulset/"+s.name, ".status.readyReplicas") == "" })
	s.awaitStatus("no healthy quorum")
	s.refuses("no healthy quorum", "trivet", "replace", s.id(members-1), "--yes")
	s.refuses("no healthy quorum", "trivet", "scale", "3", "--yes")
	s.refuses("has no usable data", "trivet", "recover", s.id(0), "--yes")
	if members == 5 { // confirm the recovery, but not yet the deletion of the other volumes
		before := s.volumes()
		cmd := s.command("trivet", "recover")
		cmd.Stdin = strings.NewReader("y\nn\n")
		out, _ := cmd.CombinedOutput()
		require.Contains(s.t, string(out), "Check its data now")
		require.Equal(s.t, before, s.volumes())
		s.refuses("unfinished", "helm", s.helmUpgrade()...)
	}
	s.interrupt("recover")
	s.endOutage()
	s.run("helm", s.helmUpgrade()...)
	s.awaitHealthy(members)
}

func operateUnsecured(s *site) {
	s.unsecured = true
	s.install(5)
	s.trivet("exec", "--", "cluster", "remove", s.id(1)) // it cannot start again with its volume
	s.kubectl("wait", "--for=condition=Ready=false", "pod/"+s.id(1), "--timeout=5m")
	s.interrupt("replace", s.id(1))
	s.trivet("scale", "3", "--yes")
	s.trivet("scale", "5", "--yes")
	s.awaitHealthy(5)
}
