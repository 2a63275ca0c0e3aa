package rows

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/systems"
)

// oneProcess is a system and its cluster, whose server is a process that does nothing.
type oneProcess struct {
	fakeSystem
	fakeCluster
	pid    int // 0 for none
	client systems.Client
	opened func() error // before each loop
}

func (s *oneProcess) Start(context.Context, systems.Env) (systems.Cluster, error) {
	s.system = &s.fakeSystem
	return s, nil
}

func (s *oneProcess) PIDs(int) []int {
	return slices.DeleteFunc([]int{s.pid}, func(pid int) bool { return pid == 0 })
}

func (s *oneProcess) Open(_ context.Context, _ string, o systems.Options) (systems.Client, error) {
	if o.Nodes != nil { // a look whether a node serves
		return fakeClient{}, nil
	}
	return s.client, s.opened()
}

func (s *oneProcess) stopped() bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.pid))
	return strings.Contains(string(status), "(stopped)")
}

func TestFrozenServersRunInTheirTurnsAlone(t *testing.T) {
	server := exec.Command("sleep", "600")
	require.NoError(t, server.Start())
	defer func() { _, _ = server.Process.Kill(), server.Wait() }()
	s, loops := &oneProcess{pid: server.Process.Pid, client: fakeClient{}}, 0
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

// stalled is a client and its callers, each of whose puts fails but the first, by which a loop tries its callers.
type stalled struct {
	fakeCaller
	puts int
}

func (*stalled) Caller(int) (systems.Caller, error) { return &stalled{}, nil }
func (*stalled) Watch(context.Context, int, func(), func(int)) error {
	return systems.ErrUnsupported
}
func (s *stalled) Put(context.Context, int, []byte) error {
	if s.puts++; s.puts == 1 {
		return nil
	}
	return errors.Join(answer(), errors.New("no leader"))
}

func TestAFrozenTurnThatGoesWrong(t *testing.T) {
	turn := func(opening error) (result Result, tries int, took time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			s := &oneProcess{client: &stalled{}, opened: func() error { tries++; return opening }}
			r := Runner{Plan: Plan{Keys: 1000, Measure: 100 * time.Millisecond}, Log: t.Logf, Result: func(r Result) { result = r }}
			began := time.Now()
			require.NoError(t, r.Turns(t.Context(), s, "http", true, slices.Values([]string{"put-1"})))
			took = time.Since(began)
		})
		return result, tries, took
	}
	result, tries, _ := turn(nil)
	require.Empty(t, result.Error)
	require.Equal(t, 1, tries, "it counts")
	require.Positive(t, result.Load.Failed)
	require.EqualValues(t, 100, result.Value, "its latency is its length")

	result, _, took := turn(errors.New("no node leads"))
	require.Contains(t, result.Error, "no node leads")
	require.InDelta(t, beginTime, took, float64(beginPause)) // virtual

	result, tries, _ = turn(systems.ErrUnsupported)
	require.True(t, result.Unsupported)
	require.Equal(t, 1, tries)
}
