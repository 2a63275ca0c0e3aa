package raftnode

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// Reads are linearizable under faults when members are far enough apart for their rounds to overlap.
func TestSimReadsAreLinearizableWhenConfirmationRoundsOverlap(t *testing.T) {
	longtest.Skip(t)
	first, seeds := simSeeds(t, 2) // three voters and five
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			runSim(t, 3+2*(seed%2), nil, func(s *sim) { s.testOverlappingRounds(int64(seed)) })
		})
	}
}

func (s *sim) testOverlappingRounds(seed int64) {
	faults, jitter := newRandom(seed), newRandom(seed)
	s.net.Mu.Lock()
	s.net.Latency = func() time.Duration {
		if jitter.Intn(20) == 0 {
			return 10 * time.Millisecond // long enough for a write to overtake a round
		}
		return time.Duration(1000+jitter.Intn(1000)) * time.Microsecond
	}
	s.net.Mu.Unlock()
	s.leader()

	ctx, cancel := within(time.Minute)
	wg := s.load(ctx, seed, 6, 4)
	defer wg.Wait()
	defer cancel()
	s.readBehindWriter(ctx, wg, seed)

	var confirms, asks bool
	for range 2000 {
		time.Sleep(time.Millisecond) // virtual
		for _, n := range s.up() {
			confirms = confirms || n.reads.Stats().Confirms.InFlight > 1
			asks = asks || n.reads.Stats().Asks.InFlight > 1
		}
	}
	require.True(s.t, confirms, "the leader's rounds never overlapped")
	require.True(s.t, asks, "no follower's rounds overlapped")

	// Every seed deposes one leader and stops another while they serve reads.
	old := s.leader()
	s.isolate(old.ID())
	s.leaderAfter(old.leads())
	time.Sleep(500 * time.Millisecond) // virtual
	s.heal()
	time.Sleep(500 * time.Millisecond) // virtual
	id := s.leader().ID()
	s.crash(id)
	s.start(id)
	for range 3 {
		s.nemesis(faults)
	}
	cancel()
	wg.Wait()
	s.converge()
	s.checkHistory(300)
	s.checkCounter()
}

// readBehindWriter writes increasing numbers to a key, and reads it at every member until ctx is done.
// No read may return less than was acknowledged or read before it began. Unlike porcupine, this check
// stays cheap with many concurrent reads.
func (s *sim) readBehindWriter(ctx context.Context, wg *sync.WaitGroup, seed int64) {
	rnd := newRandom(seed)
	var newest atomic.Int64
	observe := func(v int64) {
		for old := newest.Load(); old < v && !newest.CompareAndSwap(old, v); {
			old = newest.Load()
		}
	}
	repeat := func(member func() string, f func(*Node)) {
		wg.Go(func() {
			for ctx.Err() == nil && !s.t.Failed() {
				time.Sleep(time.Duration(1+rnd.Intn(8000)) * time.Microsecond) // virtual
				if n := s.node(member()); n != nil {
					f(n)
				}
			}
		})
	}
	// An addition that times out and is applied later cannot lower the value, as a put could.
	var acknowledged int64
	repeat(func() string { return s.ids[rnd.Intn(len(s.ids))] }, func(n *Node) {
		ctx, cancel := within(100 * time.Millisecond)
		defer cancel()
		add := addCounter()
		add[0].GetOp().GetAdd().Key = []byte("rising")
		if results, err := n.Propose(ctx, add); err == nil && results[0].Problem == nil {
			acknowledged++
			observe(acknowledged)
		}
	})
	for i := range 3 * len(s.ids) {
		repeat(func() string { return s.ids[i/3] }, func(n *Node) {
			least := newest.Load()
			if text, err := simGet(n, "rising", 100*time.Millisecond); err == nil {
				v, _ := strconv.ParseInt(text, 10, 64) // 0 before the first write
				assert.GreaterOrEqual(s.t, v, least, "stale read at %s", n.ID())
				observe(v)
			}
		})
	}
}
