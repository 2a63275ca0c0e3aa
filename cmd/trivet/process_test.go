package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/jepsen-lite/cluster"
)

// failer is a test or a script.
type failer interface {
	Fatalf(format string, args ...any)
}

// process is a background command whose output a test follows.
type process struct {
	*cluster.Process
	read   int    // the end of await's last match
	killed string // the member that kill-leader killed
}

func startProcess(t testing.TB, dir string, env []string, args ...string) *process {
	return startProgram(t, "trivet", dir, env, args...)
}

// startProgram starts a process that is killed when the test ends. If the test fails, its output is printed.
func startProgram(t testing.TB, program, dir string, env []string, args ...string) *process {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, env
	p, err := cluster.StartProcess(cmd, filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			t.Logf("%v\n%s", cmd.Args, p.LogTail())
		}
	})
	return &process{Process: p}
}

// await waits until the output after the last match matches all patterns, in any order.
func (p *process) await(patterns ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	return p.Await(ctx, func() error {
		unread, end := p.Output()[p.read:], 0
		for _, pattern := range patterns {
			at := regexp.MustCompile("(?m)" + pattern).FindStringIndex(unread)
			if at == nil {
				return fmt.Errorf("no match for %s", pattern)
			}
			end = max(end, at[1])
		}
		p.read += end
		return nil
	})
}

// ended waits for the exit and returns its status, -1 for a signal.
func (p *process) ended() (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	return p.Wait(ctx)
}

// stop ends a process with SIGTERM, so that trivet dev stops its members. After SIGKILL, they could still write
// to a directory that the test removes.
func (p *process) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	_ = p.Stop(ctx, syscall.SIGTERM) // it may have exited
}

// nodePID returns the PID that trivet dev last printed for a member.
func (p *process) nodePID(t failer, id string) int {
	m := regexp.MustCompile(`(?m)^`+id+` .*pid (\d+)`).FindAllStringSubmatch(p.Output(), -1)
	if len(m) == 0 {
		t.Fatalf("dev has printed no pid of member %q:\n%s", id, p.Output())
	}
	pid, _ := strconv.Atoi(m[len(m)-1][1])
	return pid
}

// leader returns the leader that trivet dev last reported.
func (p *process) leader() string {
	m := regexp.MustCompile(`(?m)^(n\d) .*leader( now)?$`).FindAllStringSubmatch(p.Output(), -1)
	if len(m) == 0 {
		return ""
	}
	return m[len(m)-1][1]
}

// awaitLeader waits until leader has a result. dev may list its members before it has seen a leader.
func (p *process) awaitLeader(t failer) string {
	if err := poll(func() bool { return p.leader() != "" }); err != nil {
		t.Fatalf("dev has printed no leader:\n%s", p.Output())
	}
	return p.leader()
}

// awaitGone waits until there is no such process.
func awaitGone(pid int) error {
	if err := poll(func() bool { return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) || isZombie(pid) }); err != nil {
		return fmt.Errorf("process %d is still there", pid)
	}
	return nil
}

// poll waits for a condition that has no notification.
func poll(happened func() bool) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	end := time.After(deadline)
	for !happened() {
		select {
		case <-tick.C:
		case <-end:
			return errors.New("it does not happen")
		}
	}
	return nil
}

// isZombie reports whether a process has exited but was not reaped, as happens in containers without an init.
func isZombie(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, state, ok := strings.Cut(string(b), ") ")
	return err == nil && ok && strings.HasPrefix(state, "Z")
}
