//go:build unix

package kubecheck

import (
	"bufio"
	"cmp"
	"regexp"
	"strings"
	"syscall"

	"github.com/stretchr/testify/require"
)

// giveUp interrupts operations, and follows the plugin's advice on giving up. The members are those of the previous
// release, if there is an image of it, and the values name a backup from the start, as in a second environment.
func giveUp(s *site) {
	s.paste(blockWith(s.t, "guide", "cat > values.yaml"))
	s.adaptValues(cmp.Or(*previousImage, *image))
	s.addBackupToValues()
	s.paste(blockWith(s.t, "guide", "kubectl trivet certs &&"))
	s.trivet("token", "writer", "--", "--write", keyPrefix)
	s.startLoad()

	s.kubectl("patch", "deployment", s.name+"-backup", `--patch={"spec":{"template":{"spec":{"nodeSelector":{"no-such":"node"}}}}}`)
	s.refuses("had not started, so its pod was deleted", "trivet", "restore", "--yes", "--timeout=5s")
	require.Empty(s.t, s.kubectl("get", "pod/"+s.name+"-restore", "secret/"+s.name+"-restore", "--ignore-not-found"))

	require.Contains(s.t, s.terminateAt("waiting until 5 members", "", "scale", "5"), "Giving up is safe")
	s.trivet("scale", "3", "--yes")
	s.awaitHealthy(3)
	s.stopLoad()

	volumes := s.volumes()
	s.breakMajority()
	said := s.terminateAt("inspecting the volumes", "pod/"+s.id(0)+"-recover", "recover")
	require.Contains(s.t, said, "Giving up is safe")
	s.shell(advisedCommands(said))
	s.awaitHealthy(3)
	require.Equal(s.t, volumes, s.volumes())
	require.NotContains(s.t, s.kubectl("get", "pods"), "-recover")
	s.startLoad()
	s.stopLoad()

	s.breakMajority()
	said = s.terminateAt("starting "+s.id(2)+" alone", "", "recover", s.id(2), "--force")
	require.Contains(s.t, said, "Giving up is NOT safe")
	s.awaitStatus("Giving up is NOT safe")
	s.shell(advisedCommands(said))
	s.trivet("recover", s.id(0), "--force", "--yes")
	s.awaitHealthy(3)
	s.startLoad()
}

// breakMajority keeps two members from running until their pods are replaced, and leaves their volumes intact.
func (s *site) breakMajority() {
	s.kubectl("set", "image", "pod/"+s.id(0), "pod/"+s.id(1), "trivet=busybox:stable")
	s.await("no ready pod", func() bool { return s.field("statefulset/"+s.name, ".status.readyReplicas") == "" })
}

// terminateAt sends the plugin SIGTERM once it has announced a step, and has created the object if one is given.
// It returns all that the plugin printed.
func (s *site) terminateAt(step, object string, args ...string) string {
	s.t.Helper()
	cmd := s.command("trivet", append([]string{"--yes"}, args...)...)
	output, err := cmd.StderrPipe()
	require.NoError(s.t, err)
	require.NoError(s.t, cmd.Start())
	said := ""
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if said += lines.Text() + "\n"; strings.HasPrefix(lines.Text(), "- "+step) {
			if object != "" {
				s.kubectl("wait", "--for=create", object)
			}
			require.NoError(s.t, cmd.Process.Signal(syscall.SIGTERM))
		}
	}
	s.t.Logf("trivet %v:\n%s", args, said)
	require.Error(s.t, cmd.Wait())
	require.Contains(s.t, said, "- "+step)
	return said
}

// advisedCommands returns the commands that the plugin has printed for the operator.
func advisedCommands(said string) string {
	return strings.Join(regexp.MustCompile(`(?m)^  kubectl .*$`).FindAllString(said, -1), "\n")
}
