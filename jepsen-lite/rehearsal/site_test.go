package rehearsal

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/testports"
	"trivet/jepsen-lite/cluster"
)

// patience bounds every wait. It is generous, because timing is not under test.
const patience = time.Minute

// A site is an operator's working directory and the machines of a cluster. Only the test's
// goroutine uses it, except for clients. Paths are relative to dir.
type site struct {
	t       *testing.T
	rnd     *rand.Rand
	dir     string
	port    int // of every machine's API; its peer port is the next
	clients *clients
	journal []string // printed after a failure

	members                []*machine // oldest first, including those that are down
	lastID, lastHost, dirs int
	histories              int // in the backup target

	// The operator and new machines use these settings.
	binary        string
	secured       bool
	env           []string
	snapshotBytes string

	// Only a live chain has these.
	first, joinURLs string   // --initial-cluster and --join of every machine
	options         []string // of every machine
	smallDisks      bool
	forgotRemoval   bool
	clusters        []string // every cluster ID so far; the last one is current
	service         *service
	archiver        *cluster.Process
	restored        []restoredFile
}

func newSite(t *testing.T, seed string) *site {
	s := &site{t: t, rnd: rand.New(rand.NewChaCha8(sha256.Sum256([]byte(seed)))), dir: t.ArtifactDir(), port: testports.Block(t), binary: *binary}
	s.clients = newClients(t)
	// New members then catch up from a recent snapshot, from an older one, or from the whole log.
	s.snapshotBytes = pick(s.rnd, []string{"2MiB", "12MiB", "auto", "auto"})
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("what the operator did:\n%s", strings.Join(s.journal, "\n"))
		}
	})
	return s
}

func (s *site) note(format string, args ...any) {
	s.journal = append(s.journal, time.Now().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

func (s *site) oneIn(n int) bool { return s.rnd.IntN(n) == 0 }

// command prepares a shell command, in which trivet stands for binary.
func (s *site) command(binary string, q quote, env ...string) *exec.Cmd {
	require.NotRegexp(s.t, `\b10\.0\.0\.| /(etc|var|mnt)/`, q.text, "an example value would reach beyond the test")
	s.note("$ %s", q.text)
	cmd := exec.Command("sh", "-c", `umask 077; trivet() { exec "$0" "$@"; }; `+q.text, binary)
	cmd.Dir, cmd.Env = s.dir, append([]string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + s.dir}, env...)
	return cmd
}

// try runs a command in the operator's shell, and kills it after limit.
func (s *site) try(q quote, limit time.Duration) (stdout string, err error) {
	cmd := s.command(s.binary, q, "TRIVET_ENDPOINTS="+list(s.members, ",", (*machine).url))
	if s.secured {
		cmd.Env = append(cmd.Env, "TRIVET_CERTS=certs/admin")
	}
	var out, errOut strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errOut
	require.NoError(s.t, cluster.Launch(cmd))
	defer time.AfterFunc(limit, func() { _ = cmd.Process.Kill() }).Stop() // it may have exited
	if err := cmd.Wait(); err != nil {
		s.note("  %v", err)
		return "", fmt.Errorf("docs/%s: %s: %w\n%s%s", q.page, q.text, err, &out, &errOut)
	}
	return out.String(), nil
}

// run runs a command that must succeed at once.
func (s *site) run(q quote) string {
	out, err := s.try(q, 2*patience)
	require.NoError(s.t, err)
	return out
}

// retry runs a command that may time out on a busy machine, until it succeeds.
func (s *site) retry(q quote) (out string) {
	failed := false
	s.await(func() (err error) {
		if out, err = s.try(q, patience); err != nil {
			if !failed {
				s.t.Logf("retrying %v", err)
			}
			failed = true
			time.Sleep(time.Second)
		}
		return err
	})
	return out
}

// interrupted sometimes starts a command and kills it, at any point up to its success. It returns the command, to be repeated.
func (s *site) interrupted(q quote) quote {
	if s.oneIn(3) {
		_, _ = s.try(q, s.moment()) // the operator does not learn the result
	}
	return q
}

// moment draws a delay of 10 to 640 ms, mostly a short one.
func (s *site) moment() time.Duration {
	return time.Duration(10+s.rnd.IntN(11)) * time.Millisecond << s.rnd.IntN(6)
}

// await polls until f succeeds. It gives up at once if a member exits or a client sees a violation.
func (s *site) await(f func() error) {
	for end := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		for _, m := range s.running() {
			require.True(s.t, m.process.Running(), "%s exited by itself", m.id)
		}
		if s.t.Failed() {
			s.t.FailNow()
		}
		if err := f(); err == nil || time.Now().After(end) {
			require.NoError(s.t, err, "after %v", patience)
			return
		}
	}
}

func (s *site) awaitOutput(p *cluster.Process, text string) {
	s.await(func() error {
		if !strings.Contains(p.Output(), text) {
			return fmt.Errorf("the log lacks %q:\n%s", text, p.LogTail())
		}
		return nil
	})
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) exists(name string) bool {
	_, err := os.Stat(s.path(name))
	return err == nil
}

func (s *site) read(name string) string {
	text, err := os.ReadFile(s.path(name))
	require.NoError(s.t, err)
	return string(text)
}

func (s *site) delete(name string) {
	if s.exists(name) {
		s.note("delete %s", name)
		require.NoError(s.t, os.RemoveAll(s.path(name)))
	}
}

// copy replaces a file or directory.
func (s *site) copy(from, to string) {
	s.delete(to)
	s.note("copy %s to %s", from, to)
	out, err := exec.Command("cp", "-a", s.path(from), s.path(to)).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
}

func (s *site) running() []*machine {
	return slices.DeleteFunc(slices.Clone(s.members), func(m *machine) bool { return m.process == nil })
}

func (s *site) except(m *machine) []*machine {
	return slices.DeleteFunc(slices.Clone(s.members), func(other *machine) bool { return other == m })
}

func (s *site) shuffled() []*machine {
	all := slices.Clone(s.members)
	s.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func list(machines []*machine, separator string, item func(*machine) string) string {
	var items []string
	for _, m := range machines {
		items = append(items, item(m))
	}
	return strings.Join(items, separator)
}
