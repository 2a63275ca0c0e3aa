package raftnode

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
)

// leaseWithKey grants a lease and attaches a key to it.
func leaseWithKey(t *testing.T, n *Node, ttl time.Duration, key string) uint64 {
	t.Helper()
	id := simDo(t, n, &trivetpb.Command{Command: &trivetpb.Command_LeaseGrant{
		LeaseGrant: &trivetpb.LeaseGrant{TtlMs: uint64(ttl.Milliseconds())},
	}}, 10*time.Second).GetLease().Lease
	c := put(key, "v")
	c.GetOp().GetPut().Lease = id
	simDo(t, n, c, 10*time.Second)
	return id
}

func keepAlive(t *testing.T, n *Node, lease uint64) {
	t.Helper()
	simDo(t, n, &trivetpb.Command{Command: &trivetpb.Command_LeaseKeepAlive{
		LeaseKeepAlive: &trivetpb.LeaseKeepAlive{Lease: lease},
	}}, 10*time.Second)
}

// led is an elapsed time, and the part of it during which there was a leader.
type led struct {
	since, with time.Duration
}

// untilGone polls every millisecond until a key has expired, and keeps calling meanwhile, which cannot delay
// the polling.
func (s *sim) untilGone(key string, meanwhile func(at time.Duration)) led {
	s.t.Helper()
	var l led
	start := time.Now()
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		for ; l.since < 10*time.Minute; l.since = time.Since(start) {
			leads := false
			for _, n := range s.up() {
				if n.proposer.Leading() == nil {
					continue
				}
				leads = true
				if _, ok, _ := n.store.Get([]byte(key)); !ok {
					return
				}
			}
			if leads {
				l.with += time.Millisecond
			}
			time.Sleep(time.Millisecond) // virtual
		}
	}()
	for {
		select {
		case <-gone:
			if l.since >= 10*time.Minute {
				s.t.Fatal("the key does not go")
			}
			return l
		case <-time.After(time.Millisecond):
			meanwhile(time.Since(start))
		}
	}
}

// The clock's timer is set for the long lease when the short one is granted.
func TestSimShortLeaseExpiresOnTimeDespiteALongOne(t *testing.T) {
	runSim(t, 3, func(*Config) {}, func(s *sim) {
		leaseWithKey(t, s.leader(), 24*time.Hour, "long")
		time.Sleep(100 * time.Millisecond) // virtual
		leaseWithKey(t, s.leader(), time.Second, "short")
		require.InDelta(t, time.Second, s.untilGone("short", func(time.Duration) {}).since, float64(100*time.Millisecond))
	})
}

func TestSimNewLeaderExpiresALeaseWithoutAWrite(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		const ttl = 2 * time.Second
		leaseWithKey(s.t, s.leader(), ttl, "k")
		s.makeLead(s.followers()[0])
		require.Less(s.t, s.untilGone("k", func(time.Duration) {}).since, ttl+time.Second)
	})
}

// A ten-second lease expires ten to twelve seconds after its last keepalive, plus any time without a leader.
// Leader changes neither shorten nor restart it.
func TestSimLeaseExpiresOnTimeAcrossLeaderChanges(t *testing.T) {
	longtest.Skip(t)
	const ttl = 10 * time.Second
	for _, c := range []struct {
		name  string
		every time.Duration // something happens
		what  func(s *sim)
	}{
		{"nothing happens", time.Hour, nil},
		{"leaders die", 2500 * time.Millisecond, func(s *sim) {
			old := s.leader()
			s.crash(old.ID())
			s.another(old)
			s.start(old.ID())
		}},
		{"leaders are cut off", 2500 * time.Millisecond, func(s *sim) {
			old := s.leader()
			s.isolate(old.ID())
			s.another(old)
			s.heal()
		}},
		{"leaders hand over", time.Second, func(s *sim) {
			s.makeLead(s.followers()[0])
		}},
		{"everybody starts again", 3 * time.Second, func(s *sim) {
			for _, id := range s.ids {
				s.crash(id)
			}
			for _, id := range s.ids {
				s.start(id)
			}
			s.leader()
		}},
		{"nobody leads for long", 4 * time.Second, func(s *sim) {
			s.net.Set(s.ids, func(string, string) bool { return true })
			time.Sleep(time.Minute) // virtual
			s.heal()
			s.leader()
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			runSim(t, 3, func(c *Config) { c.SnapshotBytes = 4 << 10 }, func(s *sim) {
				lease := leaseWithKey(t, s.leader(), ttl, "k")
				for range 5 { // kept alive, it does not end
					time.Sleep(ttl * 9 / 10) // virtual
					keepAlive(t, s.followers()[0], lease)
				}
				_, ok, _ := s.leader().store.Get([]byte("k"))
				require.True(t, ok)
				next := c.every
				took := s.untilGone("k", func(at time.Duration) {
					if at >= next {
						began := time.Now()
						c.what(s)
						next = at + time.Since(began) + c.every
					}
				})
				require.GreaterOrEqual(t, took.since, ttl, "early")
				require.GreaterOrEqual(t, took.with, ttl-50*time.Millisecond, "time without a leader was counted: %v in all", took.since)
				require.LessOrEqual(t, took.with, ttl+2*time.Second, "late: %v in all", took.since)
				s.converge()
				for _, n := range s.up() {
					_, found := n.store.Lease(lease)
					require.False(t, found)
				}
			})
		})
	}
}

// Ten thousand simultaneous expiries are spread over several entries, at the same revisions on all members, and
// other writes commit in between.
func TestSimMassLeaseExpiryIsSpreadOverManyLogEntries(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		const leases = 10_000
		n := s.leader()
		for from := 0; from < leases; from += 1000 {
			commands := make([]*trivetpb.Command, 1000)
			for i := range commands {
				commands[i] = put(fmt.Sprintf("lease/%d", from+i), "v")
				commands[i].GetOp().GetPut().TtlMs = 10_000
			}
			ctx, cancel := within(10 * time.Second)
			_, err := n.Propose(ctx, commands)
			cancel()
			require.NoError(t, err)
		}
		require.EqualValues(t, leases, n.store.Stats().Leases)
		before := n.store.Stats()
		for n.store.Stats().Leases == leases {
			time.Sleep(100 * time.Microsecond) // virtual
		}
		left := n.store.Stats().Leases
		require.Positive(t, left, "all at once")
		require.Nil(t, simPut(s.followers()[0], "other", "v", time.Second))
		require.Positive(t, n.store.Stats().Leases, "a write had to wait for all of them")
		for n.store.Stats().Leases > 0 {
			time.Sleep(time.Millisecond) // virtual
		}
		after := n.store.Stats()
		require.Equal(t, before.Keys-leases+1, after.Keys)
		require.LessOrEqual(t, after.Revision-before.Revision, after.Index-before.Index, "an entry's expiries share a revision")
		require.Greater(t, after.Index-before.Index, uint64(20))
		s.converge()
	})
}

// An idle cluster writes no entries without deadlines, and few with them.
func TestSimIdleClusterWritesFewEntries(t *testing.T) {
	longtest.Skip(t)
	runSim(t, 3, nil, func(s *sim) {
		n := s.leader()
		time.Sleep(time.Second) // virtual
		before := n.store.Index()
		time.Sleep(5 * time.Minute) // virtual
		require.Equal(t, before, n.store.Index())

		simDo(t, n, &trivetpb.Command{Command: &trivetpb.Command_LeaseGrant{
			LeaseGrant: &trivetpb.LeaseGrant{TtlMs: 24 * 3_600_000},
		}}, time.Second)
		time.Sleep(5 * time.Minute) // virtual
		require.LessOrEqual(t, n.store.Index()-before, uint64(5*60*1000/maxTickMS+3))
	})
}

// History is compacted by age even without writes.
func TestSimHistoryIsCompactedByAge(t *testing.T) {
	runSim(t, 3, func(c *Config) { c.History = time.Minute }, func(s *sim) {
		n := s.leader()
		for i := range 10 {
			require.Nil(t, simPut(n, "k", fmt.Sprint(i), time.Second))
		}
		require.EqualValues(t, 1, n.store.Stats().CompactRevision)
		time.Sleep(2 * time.Minute) // virtual
		st := n.store.Stats()
		require.Equal(t, st.Revision, st.CompactRevision)
		s.converge()
	})
}

// The clock counts whole milliseconds, but a lease granted within one still lasts its full TTL. That holds even
// if writes advance the clock, and other leases expire a millisecond earlier.
func TestSimLeaseNeverExpiresEarlyByRounding(t *testing.T) {
	const ttl, step = time.Second, 110 * time.Microsecond
	for _, writes := range []bool{false, true} {
		t.Run(fmt.Sprint("writes=", writes), func(t *testing.T) {
			runSim(t, 1, nil, func(s *sim) {
				n := s.leader()
				asked := map[string]time.Time{}
				for i := range 40 {
					key := fmt.Sprint("k", i)
					asked[key] = time.Now()
					leaseWithKey(t, n, ttl, key)
					time.Sleep(3 * step) // virtual
				}
				time.Sleep(time.Until(asked["k0"].Add(ttl - 5*time.Millisecond))) // virtual
				for len(asked) > 0 {
					if writes {
						simDo(t, n, put("other", "v"), time.Second)
					}
					time.Sleep(step) // virtual
					for key, at := range asked {
						lasted := time.Since(at)
						require.Less(t, lasted, ttl+3*time.Millisecond, "%s is late", key)
						if _, ok, _ := n.store.Get([]byte(key)); !ok {
							require.GreaterOrEqual(t, lasted, ttl, "%s ended early", key)
							delete(asked, key)
						}
					}
				}
			})
		})
	}
}
