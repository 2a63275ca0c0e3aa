package rows

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/systems"
)

// fakeSystem notes which of its clusters is loaded and spoken to, by their numbers of keys.
type fakeSystem struct {
	systems.System
	running int
	calls   []string
}

func (*fakeSystem) Name() string   { return "trivet" }
func (*fakeSystem) Ways() []string { return []string{"http"} }
func (s *fakeSystem) Start(context.Context, systems.Env) (systems.Cluster, error) {
	s.running++
	return &fakeCluster{system: s}, nil
}

type fakeCluster struct {
	systems.Cluster
	system *fakeSystem
	keys   int
}

func (*fakeCluster) Nodes() int     { return 1 }
func (*fakeCluster) PIDs(int) []int { return nil }
func (c *fakeCluster) Close()       { c.system.running-- }
func (c *fakeCluster) Load(_ context.Context, _, to, _ int) error {
	c.keys = to
	return nil
}

func (c *fakeCluster) Open(_ context.Context, _ string, o systems.Options) (systems.Client, error) {
	if o.Nodes == nil { // no look whether a node serves
		c.system.calls = append(c.system.calls, fmt.Sprintf("%d of %d", c.keys, c.system.running))
	}
	return fakeClient{}, nil
}

type fakeClient struct{ systems.Client }

func (fakeClient) Caller(int) (systems.Caller, error) { return fakeCaller{}, nil }
func (fakeClient) Close() error                       { return nil }

type fakeCaller struct{ systems.Caller }

func (fakeCaller) Put(context.Context, int, []byte) error { return answer() }
func (fakeCaller) Get(context.Context, int) error         { return answer() }
func (fakeCaller) Close() error                           { return nil }

func answer() error {
	time.Sleep(time.Millisecond)
	return nil
}

// TestSizesTakeTurns: a loop runs with every number of keys before the next one does, so
// that all have the same machine, and none is always the first.
func TestSizesTakeTurns(t *testing.T) {
	s := &fakeSystem{}
	var rows []string
	synctest.Test(t, func(t *testing.T) {
		r := Runner{
			Plan: Plan{Sizes: []int{10, 20, 30}, Rounds: 2, Measure: time.Second},
			Dir:  t.TempDir(), Log: t.Logf, Result: func(r Result) {
				require.Empty(t, r.Error)
				rows = append(rows, r.Row)
			},
		}
		require.NoError(t, r.sizes(t.Context(), s))
	})
	require.Equal(t, []string{
		"put-at-10", "put-at-20", "put-at-30", "get-at-10", "get-at-20", "get-at-30",
		"put-at-30", "put-at-20", "put-at-10", "get-at-30", "get-at-20", "get-at-10",
	}, rows)
	require.Equal(t, []string{
		"10 of 3", "20 of 3", "30 of 3", "10 of 3", "20 of 3", "30 of 3",
		"30 of 3", "20 of 3", "10 of 3", "30 of 3", "20 of 3", "10 of 3",
	}, s.calls, "each on the cluster with so many keys, with all of them up")
	require.Zero(t, s.running)
}

// TestAtRest: servers that are busy are waited for, but not for ever.
func TestAtRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		busyFor := func(d time.Duration) func() (float64, error) {
			return func() (float64, error) { return min(time.Since(began), d).Seconds(), nil }
		}
		rested, err := atRest(t.Context(), 1, busyFor(10*time.Second))
		require.NoError(t, err)
		require.True(t, rested)
		require.Equal(t, 18*time.Second, time.Since(began), "the second window without work ends then")

		began = time.Now()
		rested, err = atRest(t.Context(), 1, func() (float64, error) { // busy from second 4 to 6
			return min(max(time.Since(began).Seconds()-4, 0), 2), nil
		})
		require.NoError(t, err)
		require.True(t, rested)
		require.Equal(t, 12*time.Second, time.Since(began), "the window before the work does not count")

		rested, err = atRest(t.Context(), 1, busyFor(time.Hour))
		require.NoError(t, err)
		require.False(t, rested)

		_, err = atRest(t.Context(), 1, func() (float64, error) { return 0, io.ErrUnexpectedEOF })
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	})
}

func TestALoopBesideABusyClusterIsRunAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for disturbed, tries := range []int{1, 2, 3, 3} {
			spent, rests, loops := 100.0, 0, 0
			result, err := undisturbed(1, func() (float64, error) { return spent, nil },
				func() error { rests++; spent += 5; return nil },
				func() (Result, error) {
					if spent += 0.5; loops < disturbed {
						spent += 2
					}
					loops++
					return Result{Value: float64(loops)}, sleep(t.Context(), 10*time.Second)
				})
			require.NoError(t, err)
			require.Equal(t, tries, rests)
			require.EqualValues(t, tries, result.Value, "the last one counts")
			require.EqualValues(t, disturbed, result.Details["disturbed_tries"])
		}
	})
}
