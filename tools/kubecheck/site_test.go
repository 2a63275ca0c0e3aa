//go:build unix

package kubecheck

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// site is one installation of Trivet, with its own namespace and working directory.
type site struct {
	t                        *testing.T
	root, dir                string // the repository, and the operator's directory
	namespace, release, name string
	values                   []string // Helm's arguments at the installation
	unsecured                bool

	writer       []byte
	load         *load
	loads        int
	acknowledged []string // the keys of finished loads
}

func newSite(t *testing.T, writer []byte) *site {
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	s := &site{t: t, root: root, dir: t.TempDir(), writer: writer, release: "1.shop", name: "trivet-1-shop"}
	s.namespace = "trivet-check-" + filepath.Base(t.Name())
	s.prepareDirectory()
	s.kubectl("wait", "--for=delete", "namespace/"+s.namespace, "--timeout=2m") // that of the previous run
	s.kubectl("create", "namespace", s.namespace)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.try("kubectl", "get", "pods,pvc"))
			t.Log(s.try("kubectl", "logs", "--selector=app.kubernetes.io/name", "--prefix", "--tail=25", "--ignore-errors"))
		}
		s.run("helm", "uninstall", s.release, "--ignore-not-found") // one admission policy is outside the namespace
		s.kubectl("delete", "namespace", s.namespace, "--wait=false")
	})
	s.kubectl("label", "namespace", s.namespace, "pod-security.kubernetes.io/enforce=restricted")
	return s
}

// kuberc makes kubectl delete ask first, as the documentation of kubectl suggests.
const kuberc = `
apiVersion: kubectl.config.k8s.io/v1beta1
kind: Preference
defaults: [{command: delete, options: [{name: interactive, default: "true"}]}]
`

// operatorKubectl takes the paths of kubectl and of a kuberc. kubectl 1.34 ignores a path in the variable KUBERC, and
// rejects flags before the name of a plugin.
const operatorKubectl = `#!/bin/sh
[ "$1" = trivet ] || set -- --kuberc=%[2]q "$@"
exec %[1]q "$@"
`

// kubeconfig takes a cluster, a user and a namespace. The caller's own files define the first two.
const kubeconfig = `
apiVersion: v1
kind: Config
current-context: trivet-check
contexts: [{name: trivet-check, context: {cluster: %q, user: %q, namespace: %q}}]
`

// prepareDirectory gives the operator the files of deploy, preferences, and a current context that selects the site.
func (s *site) prepareDirectory() {
	selected := func(field string) string {
		return s.kubectl("config", "view", "--minify", "-o=jsonpath={.contexts[0].context."+field+"}")
	}
	require.NoError(s.t, os.CopyFS(filepath.Join(s.dir, "deploy"), os.DirFS(filepath.Join(s.root, "deploy"))))
	kubectl, err := exec.LookPath("kubectl")
	require.NoError(s.t, err)
	require.NoError(s.t, os.Mkdir(filepath.Join(s.dir, "bin"), 0o700))
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, "bin/kubectl"), fmt.Appendf(nil, operatorKubectl, kubectl, filepath.Join(s.dir, "kuberc")), 0o700))
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, "kuberc"), []byte(kuberc), 0o600))
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, "kubeconfig"), fmt.Appendf(nil, kubeconfig, selected("cluster"), selected("user"), s.namespace), 0o600))
}

// requireInteractiveDeletion requires that the operator's kuberc has an effect.
func (s *site) requireInteractiveDeletion() {
	out := s.shell("kubectl create configmap control && kubectl delete configmap control")
	require.Contains(s.t, out, "Do you want to continue?", "the check needs kubectl 1.34 or later, which reads a kuberc")
}

// shell runs the operator's commands in the site's context and namespace, and answers their questions with yes.
func (s *site) shell(commands string) string {
	s.t.Helper()
	require.NotEmpty(s.t, commands)
	ctx, cancel := context.WithTimeout(s.t.Context(), 15*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", "set -eo pipefail\n"+commands)
	own := cmp.Or(os.Getenv("KUBECONFIG"), filepath.Join(os.Getenv("HOME"), ".kube/config"))
	cmd.Dir, cmd.Env = s.dir, append(s.command("trivet").Env, "KUBECONFIG="+filepath.Join(s.dir, "kubeconfig")+":"+own,
		"HELM_KUBECONTEXT=trivet-check", "HELM_NAMESPACE="+s.namespace)
	cmd.Stdin, cmd.WaitDelay = strings.NewReader(strings.Repeat("y\n", 1<<13)), time.Second
	out, err := cmd.CombinedOutput()
	s.t.Logf("%s\n%s", commands, out)
	require.NoError(s.t, err)
	return string(out)
}

// command confines kubectl, helm or the plugin, called trivet, to the site's context and namespace.
func (s *site) command(program string, args ...string) *exec.Cmd {
	start := map[string][]string{
		"kubectl": {"kubectl", "--context", *kubeContext},
		"helm":    {"helm", "--kube-context", *kubeContext},
		"trivet":  {"kubectl", "trivet", "--context", *kubeContext},
	}[program]
	if program == "trivet" && !slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--timeout") }) {
		start = append(start, "--timeout=5m")
	}
	cmd := exec.Command(start[0], slices.Concat(start[1:], []string{"--namespace", s.namespace}, args)...)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "PATH="+filepath.Dir(*plugin)+":"+os.Getenv("PATH"))
	if program == "trivet" {
		cmd.Env = append(cmd.Env, "PATH="+filepath.Join(s.dir, "bin")+":"+filepath.Dir(*plugin)+":"+os.Getenv("PATH"))
	} else {
		cmd.Env = append(cmd.Env, "KUBERC=off")
	}
	return cmd
}

func (s *site) try(program string, args ...string) (string, error) {
	out, err := s.command(program, args...).CombinedOutput()
	return string(out), err
}

func (s *site) run(program string, args ...string) string {
	s.t.Helper()
	out, err := s.try(program, args...)
	require.NoError(s.t, err, "%s %v:\n%s", program, args, out)
	return out
}

func (s *site) kubectl(args ...string) string { return s.run("kubectl", args...) }

func (s *site) trivet(args ...string) string { return s.run("trivet", args...) }

// pipe runs kubectl with an input.
func (s *site) pipe(input string, args ...string) error {
	cmd := s.command("kubectl", args...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("kubectl %v: %w: %s", args, err, out)
	}
	return nil
}

func (s *site) field(object, path string) string {
	return s.kubectl("get", object, "--ignore-not-found", "-o=jsonpath={"+path+"}")
}

func (s *site) volumes() []string {
	return strings.Fields(s.field("pvc", ".items[*].metadata['uid','deletionTimestamp']"))
}

// refuses requires that a command fails with a message, and leaves the volumes and the number of pods alone.
func (s *site) refuses(message, program string, args ...string) {
	s.t.Helper()
	state := func() []string { return append(s.volumes(), s.field("statefulset/"+s.name, ".spec.replicas")) }
	before := state()
	out, err := s.try(program, args...)
	s.t.Logf("%s %v:\n%s", program, args, out)
	require.Error(s.t, err)
	require.Contains(s.t, out, message)
	require.Equal(s.t, before, state())
}

// interrupt kills the plugin as it announces each of its steps for the first time, and runs it again until it succeeds.
func (s *site) interrupt(args ...string) {
	s.t.Helper()
	seen := map[string]bool{}
	for killed := true; killed; {
		cmd := s.command("trivet", append([]string{"--yes"}, args...)...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		output, err := cmd.StderrPipe()
		require.NoError(s.t, err)
		cmd.Stdout = cmd.Stderr
		require.NoError(s.t, cmd.Start())
		killed = false
		var said []string
		for lines := bufio.NewScanner(output); !killed && lines.Scan(); {
			line := lines.Text()
			said = append(said, line)
			if strings.HasPrefix(line, "- ") && !seen[line] {
				seen[line], killed = true, true
				require.NoError(s.t, syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL))
			}
		}
		if err = cmd.Wait(); err == nil || !killed {
			s.t.Logf("trivet %v, after %d interruptions:\n%s", args, len(seen), strings.Join(said, "\n"))
			require.NoError(s.t, err)
			break
		}
	}
	require.NotEmpty(s.t, seen, "the command was never interrupted")
}

func (s *site) await(what string, done func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(5 * time.Minute); !done(); time.Sleep(3 * time.Second) {
		require.True(s.t, time.Now().Before(deadline), "timed out waiting for %s", what)
	}
}

func (s *site) id(ordinal int) string { return fmt.Sprint(s.name, "-", ordinal) }

// helmUpgrade returns the arguments that install or upgrade the release.
func (s *site) helmUpgrade(values ...string) []string {
	values = slices.Concat([]string{"image=" + *image, "cpu=50m", "memory=512Mi", "oneMemberPerNode=false"}, s.values, values)
	return []string{"upgrade", "--install", s.release, filepath.Join(s.root, "deploy/helm/trivet"), "--set", strings.Join(values, ",")}
}

// install installs the chart, and starts the load.
func (s *site) install(members int, values ...string) {
	s.values = append(values, fmt.Sprint("members=", members), fmt.Sprint("secured=", !s.unsecured))
	if !s.unsecured {
		s.interrupt("certs", "--release", s.release)
	}
	s.run("helm", s.helmUpgrade()...)
	s.awaitHealthy(members)
	if !s.unsecured {
		s.interrupt("token", "writer", "--", "--write", keyPrefix)
	}
	s.startLoad()
}

func (s *site) uninstall() {
	s.run("helm", "uninstall", s.release)
	s.await("the pods to stop", func() bool { return s.kubectl("get", "pods", "--selector=app.kubernetes.io/name", "-o=name") == "" })
}

func (s *site) awaitStatus(text string) {
	s.t.Helper()
	s.await(text, func() bool {
		out, _ := s.try("trivet", "status")
		return strings.Contains(out, text)
	})
}

func (s *site) awaitHealthy(members int) {
	s.t.Helper()
	s.kubectl("rollout", "status", "statefulset/"+s.name, "--timeout=10m")
	s.awaitStatus(fmt.Sprintf("(%d of %[1]d voters ready), and %d more may fail", members, members/2))
}

// loseVolume gives a member an empty volume. In a secured cluster, it then stays down.
func (s *site) loseVolume(ordinal int) {
	claim := "pvc/data-" + s.id(ordinal)
	old := s.field(claim, ".metadata.uid")
	s.kubectl("delete", "--wait=false", claim, "pod/"+s.id(ordinal))
	s.await("a new volume", func() bool { return !slices.Contains([]string{"", old}, s.field(claim, ".metadata.uid")) })
}
