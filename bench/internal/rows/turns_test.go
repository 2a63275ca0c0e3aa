package rows

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/systems"
)

// oneProcess is a system and its cluster, whose server is a process that does nothing.
type oneProcess struct {
	fakeSystem
	fakeCluster
	pid    int
	opened func() error // before each loop
}

func (s *oneProcess) Start(context.Context, systems.Env) (systems.Cluster, error) {
	s.system = &s.fakeSystem
	return s, nil
}

func (s *oneProcess) PIDs(int) []int { return []int{s.pid} }

func (s *oneProcess) Open(_ context.Context, _ string, o systems.Options) (systems.Client, error) {
	if o.Nodes != nil { // a look whether a node serves
		return fakeClient{}, nil
	}
	return fakeClient{}, s.opened()
}

func (s *oneProcess) stopped() bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.pid))
	return strings.Contains(string(status), "(stopped)")
}

func TestFrozenServersRunInTheirTurnsAlone(t *testing.T) {
	server := exec.Command("sleep", "600")
	require.NoError(t, server.Start())
	defer func() { _, _ = server.Process.Kill(), server.Wait() }()
	s, loops := &oneProcess{pid: server.Process.Pid}, 0
	s.opened = func() error {
		require.False(t, s.stopped())
		if loops++; loops == 2 {
			return errors.New("no node leads")
		}
		return nil
	}
	r := Runner{
		Plan: Plan{Keys: 1000, Measure: time.Millisecond}, Log: t.Logf,
		Result: func(r Result) { require.Empty(t, r.Error, "an election is waited for") },
	}
	require.NoError(t, r.Turns(t.Context(), s, "http", true, func(yield func(string) bool) {
		require.False(t, s.stopped(), "others may take minutes to load their keys")
		for range 2 {
			yield("put-2")
			require.Eventually(t, s.stopped, time.Minute, time.Millisecond)
		}
	}))
	require.Equal(t, 3, loops)
	require.False(t, s.stopped(), "it can stop in order")
}
