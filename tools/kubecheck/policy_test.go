//go:build unix

package kubecheck

import (
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"
)

// checkRolloutPolicy asks the policy about deletions in states that are too brief to catch a real rollout in, and then
// checks that the policy lets a broken rollout be corrected.
func checkRolloutPolicy(s *site) {
	s.install(3)
	refusal := func(ordinal int) string {
		out, err := s.try("kubectl", "delete", "pod", s.id(ordinal), "--dry-run=server", "--interactive=false",
			"--as=system:serviceaccount:kube-system:statefulset-controller")
		if err == nil {
			return ""
		}
		return out
	}
	partition := func(n int) {
		s.kubectl("patch", "statefulset", s.name, fmt.Sprintf(`--patch={"spec":{"updateStrategy":{"rollingUpdate":{"partition":%d}}}}`, n))
	}
	allowed := func() bool { return refusal(2) == "" }

	// A status without a pending update is what an API server sees whose cache has stopped.
	require.Contains(s.t, refusal(2), "current status")
	partition(3)
	s.kubectl("rollout", "restart", "statefulset/"+s.name)
	s.await("the policy to allow the first deletion", allowed)

	s.await("the eviction", func() bool { return s.evict(s.id(0)) == nil })
	require.Contains(s.t, refusal(2), "the rollout is paused")
	s.await("the policy to allow the deletion again", allowed)

	// The kubelet soon corrects this status.
	s.await("a refusal for a pod that has just turned unready", func() bool {
		s.kubectl("patch", "pod", s.id(2), "--subresource=status", `--patch={"status":{"conditions":[{"type":"Ready","status":"False"}]}}`)
		return strings.Contains(refusal(2), "the rollout is paused")
	})
	partition(0)
	s.awaitHealthy(3)

	s.run("helm", s.helmUpgrade("env.TRIVET_API=:7072")...) // the member runs, but its probes fail
	s.await("a pod that runs the broken revision", func() bool {
		pod := "pod/" + s.id(2)
		return strings.Contains(s.field(pod, ".spec.containers[0].env"), ":7072") && s.field(pod, ".status.containerStatuses[0].state.running") != ""
	})
	s.run("helm", s.helmUpgrade()...)
	s.awaitHealthy(3)
}
