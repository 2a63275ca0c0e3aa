//go:build unix

package kubecheck

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const keyPrefix = "w/"

// writerPod takes a name and an environment variable.
const writerPod = `
apiVersion: v1
kind: Pod
metadata: {name: %s}
spec:
  terminationGracePeriodSeconds: 0
  securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: writer
      image: busybox:stable
      command: [sleep, "3600"]
      env: [%s]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: work, mountPath: /work}, {name: trivet, mountPath: /trivet}]
  volumes:
    - {name: work, emptyDir: {}}
    - {name: trivet, secret: {secretName: writer, optional: true, defaultMode: 0440}}
`

// load is a running writer.
type load struct {
	pod   string
	cmd   *exec.Cmd
	input io.Closer
	ended chan struct{} // closed at the end of its output

	mu                     sync.Mutex
	acknowledged, failures []string
}

// startLoad starts a writer in a new pod, which sees the current Secret.
func (s *site) startLoad() {
	s.loads++
	l := &load{pod: fmt.Sprint("writer-", s.loads), ended: make(chan struct{})}
	env := "{name: TRIVET_CERTS, value: /trivet}"
	if s.unsecured {
		env = fmt.Sprintf(`{name: TRIVET_ENDPOINTS, value: "http://%s:7071"}`, s.name)
	}
	require.NoError(s.t, s.pipe(fmt.Sprintf(writerPod, l.pod, env), "create", "-f=-"))
	s.kubectl("wait", "--for=condition=Ready", "pod/"+l.pod, "--timeout=5m")
	require.NoError(s.t, s.pipe(string(s.writer), "exec", "-i", l.pod, "--", "sh", "-c", "cat >/work/writer && chmod +x /work/writer"))

	l.cmd = s.command("kubectl", "exec", "-i", l.pod, "--", "/work/writer", "put", fmt.Sprint(keyPrefix, s.loads, "/"))
	output, err := l.cmd.StdoutPipe()
	require.NoError(s.t, err)
	l.cmd.Stderr = s.t.Output()
	l.input, err = l.cmd.StdinPipe()
	require.NoError(s.t, err)
	require.NoError(s.t, l.cmd.Start())
	s.t.Cleanup(func() { _, _ = l.cmd.Process.Kill(), l.cmd.Wait() })
	go l.collect(output)
	s.load = l
	s.awaitWrites()
}

func (l *load) collect(output io.Reader) {
	defer close(l.ended)
	for lines := bufio.NewScanner(output); lines.Scan(); {
		l.mu.Lock()
		if key, ok := strings.CutPrefix(lines.Text(), "ok "); ok {
			l.acknowledged = append(l.acknowledged, key)
		} else {
			l.failures = append(l.failures, lines.Text())
		}
		l.mu.Unlock()
	}
}

func (s *site) awaitWrites() {
	count := func() int {
		s.load.mu.Lock()
		defer s.load.mu.Unlock()
		return len(s.load.acknowledged)
	}
	before := count()
	s.await("acknowledged writes", func() bool { return count() >= before+5 })
}

// endOutage waits until the writer succeeds again, and excuses its failures so far.
func (s *site) endOutage() {
	s.awaitWrites()
	s.load.mu.Lock()
	defer s.load.mu.Unlock()
	s.t.Logf("%d calls failed during the outage", len(s.load.failures))
	s.load.failures = nil
}

// rewindLoad forgets the running writer's keys, which a restore has discarded as intended.
func (s *site) rewindLoad() {
	s.endOutage()
	s.load.mu.Lock()
	defer s.load.mu.Unlock()
	s.load.acknowledged = nil
}

// stopLoad requires that the writer still works, and that none of its calls has failed.
func (s *site) stopLoad() {
	s.awaitWrites()
	l := s.load
	require.NoError(s.t, l.input.Close())
	<-l.ended
	require.NoError(s.t, l.cmd.Wait())
	assert.Empty(s.t, l.failures)
	s.acknowledged = append(s.acknowledged, l.acknowledged...)
}

func (s *site) requireAcknowledged() {
	stored := map[string]bool{}
	for key := range strings.FieldsSeq(s.trivet("exec", "--", "list", keyPrefix, "--keys-only")) {
		stored[key] = true
	}
	require.Empty(s.t, slices.DeleteFunc(slices.Clone(s.acknowledged), func(key string) bool { return stored[key] }), "acknowledged writes are lost")
	s.t.Logf("found all %d acknowledged writes", len(s.acknowledged))
}
