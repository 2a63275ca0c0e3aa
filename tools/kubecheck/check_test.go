//go:build unix

package kubecheck

import (
	"flag"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	kubeContext   = flag.String("context", "", "kubeconfig context of a test cluster")
	plugin        = flag.String("plugin", "", "absolute path of kubectl-trivet")
	image         = flag.String("image", "", "image of this source")
	previousImage = flag.String("previous-image", "", "image of the previous release, for the step upgrade")
	selected      = flag.String("steps", "", "comma-separated steps to run (default: all)")
)

var steps = map[string]func(*site){
	"rollout":      rollOutAndEvict,
	"policy":       checkRolloutPolicy,
	"upgrade":      upgradeManifests,
	"scale":        scaleRelease,
	"replace":      replaceMember,
	"rotate":       rotateCA,
	"restore":      restoreBackup,
	"recover":      func(s *site) { recoverQuorum(s, 3) },
	"recover-five": func(s *site) { recoverQuorum(s, 5) },
	"unsecured":    operateUnsecured,
	"give-up":      giveUp,
}

func init() {
	for step := range Pages {
		steps[step] = func(s *site) { followPage(s, step) }
	}
}

func TestKubernetes(t *testing.T) {
	if *kubeContext == "" {
		t.Skip("make kubernetes-check runs this test")
	}
	names := slices.Sorted(maps.Keys(steps))
	if chosen := strings.Fields(strings.ReplaceAll(*selected, ",", " ")); len(chosen) > 0 {
		require.Subset(t, names, chosen, "unknown step")
		names = chosen
	}
	require.False(t, slices.Contains(names, "upgrade") && *previousImage == "", "the step upgrade needs PREVIOUS_IMAGE")
	writer := buildWriter(t)
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, writer)
			steps[name](s)
			s.stopLoad()
			s.requireAcknowledged()
		})
	}
}

// buildWriter returns a binary that runs on the cluster's nodes.
func buildWriter(t *testing.T) []byte {
	arch, err := exec.Command("kubectl", "--context", *kubeContext, "get", "nodes", "-o=jsonpath={.items[0].status.nodeInfo.architecture}").CombinedOutput()
	require.NoError(t, err, "%s", arch)
	path := filepath.Join(t.TempDir(), "writer")
	build := exec.Command("go", "build", "-o", path, "./writer")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH="+string(arch))
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	binary, err := os.ReadFile(path)
	require.NoError(t, err)
	return binary
}
