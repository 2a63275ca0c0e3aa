package rows

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/systems"
)

func TestNamesOfLoops(t *testing.T) {
	for _, row := range Loops() {
		_, _, err := parseLoop(row)
		require.Equal(t, strings.HasPrefix(row, "watch"), err != nil, row)
	}
	kind, s, err := parseLoop("txn-16+spread+think=2ms+clients=4+h2+readers=3")
	require.NoError(t, err)
	require.Equal(t, "txn", kind)
	require.Equal(t, shape{callers: 16, clients: 4, spread: true, http2: true, think: 2 * time.Millisecond, readers: 3}, s)

	require.NoError(t, CheckLoop("watch-each"))
	for _, name := range []string{"", "put", "put-0", "pu-1", "watch-4", "watch+spread"} {
		require.ErrorContains(t, CheckLoop(name), "is none of put-1, ", name)
	}
	for advice, words := range map[string][]string{
		"with its unit":   {"think", "think=-1s", "think=1"},
		"from 1 to 4":     {"clients=0", "clients=5"},
		"number from 1,":  {"readers", "readers=0"},
		"the options are": {"", "spread=no"},
	} {
		for _, word := range words {
			require.ErrorContains(t, CheckLoop("put-4+"+word), advice, word)
		}
	}
}

// getCounter is a cluster that counts the gets of its callers.
type getCounter struct {
	fakeCluster
	gets atomic.Int64
}

type countedClient struct {
	fakeClient
	gets *atomic.Int64
}

type countedCaller struct {
	fakeCaller
	gets *atomic.Int64
}

func (c *getCounter) Open(context.Context, string, systems.Options) (systems.Client, error) {
	return countedClient{gets: &c.gets}, nil
}

func (c countedClient) Caller(int) (systems.Caller, error) { return countedCaller{gets: c.gets}, nil }

func (c countedCaller) Get(context.Context, int) error {
	c.gets.Add(1)
	return answer()
}

// Each call takes a millisecond.
func TestReadersRunBesideALoopAndAreNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var observed atomic.Int64
		cluster := &getCounter{}
		r := &Runner{Plan: Plan{Measure: time.Second}, Observe: func() { observed.Add(1) }}
		result, err := measurement{Runner: r, cluster: cluster, keys: 10}.loop(t.Context(), "put-2+readers=3")
		require.NoError(t, err)
		require.InDelta(t, 2000, result.Value, 10)
		require.InDelta(t, 3000, cluster.gets.Load(), 10)
		require.EqualValues(t, 2, observed.Load(), "at the beginning and the end of the loop alone")
	})
}
