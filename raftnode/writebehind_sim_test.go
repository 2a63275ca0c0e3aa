package raftnode

import (
	"fmt"
	"strconv"
	"syscall"
	"testing"
	"time"

	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/peer"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"trivet/internal/testing/longtest"
)

// slow sets the duration of every sync, and the network's one-way latency.
func (s *sim) slow(sync, way time.Duration) {
	for _, id := range s.ids {
		s.onDisk(id, func(d *simDisk) { d.Delay = func() time.Duration { return sync } })
	}
	s.net.Mu.Lock()
	s.net.Latency = func() time.Duration { return way }
	s.net.Mu.Unlock()
}

// A put takes one round trip and one sync, because the leader and the followers sync in parallel.
func TestSimPutLatencyIsOneRoundTripAndOneDiskSync(t *testing.T) {
	const sync, way = 7 * time.Millisecond, 2 * time.Millisecond
	for _, members := range []int{3, 5} {
		runSim(t, members, nil, func(s *sim) {
			leader := s.leader()
			s.converge()
			s.slow(sync, way)
			require.Nil(t, simPut(leader, "k", "first", time.Second))
			time.Sleep(time.Second) // virtual
			prompt := 0
			for i := range 40 {
				began := time.Now()
				require.Nil(t, simPut(leader, "k", strconv.Itoa(i), time.Second))
				took := time.Since(began)
				require.GreaterOrEqual(t, took, way+sync+way)
				if took == way+sync+way {
					prompt++
				}
			}
			require.GreaterOrEqual(t, prompt, 39, "the first may wait for a request without entries")
			s.converge()
		})
	}
}

// An entry that all members have in memory, but only a minority has synced, is neither acknowledged nor
// applied.
func TestSimEntryIsNotCommittedUntilAQuorumHasSyncedIt(t *testing.T) {
	for name, c := range map[string]struct {
		members int
		hanging func(s *sim) []*Node
	}{
		"the followers":             {3, (*sim).followers},
		"the leader and a follower": {3, func(s *sim) []*Node { return []*Node{s.leader(), s.followers()[0]} }},
		"a sole voter":              {1, (*sim).up},
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, c.members, nil, func(s *sim) {
				leader := s.leader()
				require.Nil(t, simPut(leader, "k", "first", time.Second))
				s.converge()
				revision, hang := leader.store.Revision(), make(chan struct{})
				defer close(hang)
				for _, n := range c.hanging(s) {
					s.onDisk(n.ID(), func(d *simDisk) { d.Hang = hang })
				}
				require.True(t, simPut(leader, "k", "second", time.Second).GetUnknown())
				for _, n := range s.up() {
					require.Equal(t, revision, n.store.Revision(), n.ID())
				}
			})
		})
	}
}

// While the disks write one entry, the one before is committed, and a follower applies it for a read.
func TestSimRaftDoesNotWaitForLogWrites(t *testing.T) {
	const sync, way = 40 * time.Millisecond, time.Millisecond
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		time.Sleep(5 * time.Second) // virtual: the cluster has written what it writes by itself
		s.slow(sync, way)
		require.Nil(t, simPut(leader, "k", "first", time.Second))
		next := make(chan bool, 1)
		time.AfterFunc(sync/2, func() { next <- simPut(leader, "other", "v", time.Second) == nil })
		began := time.Now()
		require.Nil(t, simPut(leader, "k", "second", time.Second))
		v, err := simGet(s.followers()[0], "k", time.Second)
		require.NoError(t, err)
		require.Equal(t, "second", v)
		require.Less(t, time.Since(began), sync+sync/2)
		require.True(t, <-next)
	})
}

// addOnce increments the counter through n, and returns the outcome.
func (s *sim) addOnce(n *Node) (added, maybe bool) {
	before, beforeMaybe := s.added, s.maybeAdded
	s.add(n)
	return s.added > before, s.maybeAdded > beforeMaybe
}

// The leader's disk fails or hangs on an entry that its followers already have, and they commit it under
// another leader. The caller is never told "not applied", the write is applied once, and the old leader gets it
// when it returns.
func TestSimEntryLostByTheLeadersDiskIsAppliedOnce(t *testing.T) {
	for _, fault := range []string{"fails", "hangs", "dies"} {
		for _, from := range []string{"leader", "follower"} {
			t.Run(fault+"/"+from, func(t *testing.T) {
				runSim(t, 3, nil, func(s *sim) {
					leader := s.leader()
					asked := leader
					if from == "follower" {
						asked = s.followers()[0]
					}
					added, _ := s.addOnce(asked)
					require.True(t, added)
					s.converge()
					id, last := leader.ID(), leader.raft.LastIndex()
					term := leader.proposer.Leading().Term
					hang := make(chan struct{})
					s.onDisk(id, func(d *simDisk) {
						if fault == "fails" {
							d.Failing = syscall.EIO
						} else {
							d.Hang = hang
						}
					})
					var maybe bool
					done := make(chan struct{})
					go func() {
						defer close(done)
						added, maybe = s.addOnce(asked)
					}()
					time.Sleep(20 * time.Millisecond) // virtual
					if fault != "fails" {             // then there may be another leader by now
						for _, n := range others(s.up(), leader) {
							require.Equal(t, last+1, n.raft.LastIndex(), "the scenario: it was sent before it was written")
						}
					}
					s.onDisk(id, func(d *simDisk) { require.Equal(t, last, d.Last) })
					if fault == "dies" {
						s.onDisk(id, func(d *simDisk) { d.Failing = syscall.EIO }) // the entry never reaches the disk
						close(hang)
					} else if fault == "hangs" {
						<-leader.Failed()
						s.onDisk(id, func(d *simDisk) { d.Failing = syscall.EIO })
						close(hang)
					}
					s.crash(id)
					<-done
					require.True(t, maybe || added && from == "follower", "it was said to be added, or not to be")
					next := s.leaderAfter(term)
					s.onDisk(id, func(d *simDisk) { d.Hang, d.Failing = nil, nil })
					s.start(id)
					s.converge()
					item, _, _ := next.store.Get([]byte("counter"))
					require.Equal(t, "2", string(item.Value))
					s.checkCounter()
				})
			})
		}
	}
}

// A deposed leader's requests arrive after the next leader has written other entries. They are rejected, and
// their commands are retried.
func TestSimLateEntriesOfADeposedLeaderAreRejected(t *testing.T) {
	slow := Timing{Heartbeat: 10 * time.Second, Election: 10 * time.Second, Lease: 10 * time.Second, RPC: 10 * time.Second}
	runSim(t, 3, func(c *Config) { c.Timing = slow }, func(s *sim) {
		old, next := s.leader(), s.followers()[0]
		added, _ := s.addOnce(old)
		require.True(t, added)
		s.converge()
		s.net.Mu.Lock()
		s.net.Delay = func(from, _ string) time.Duration {
			if from == old.ID() {
				return time.Second
			}
			return 0
		}
		s.net.Mu.Unlock()
		last, term := old.raft.LastIndex(), old.proposer.Leading().Term
		done := make(chan error, 1)
		go func() {
			ctx, cancel := within(time.Minute)
			defer cancel()
			_, err := old.Propose(ctx, addCounter())
			done <- err
		}()
		time.Sleep(10 * time.Millisecond) // virtual
		require.Equal(t, last+1, old.raft.LastIndex())
		// It learns of the election late, and keeps leading until then.
		s.net.Set(s.ids, func(from, to string) bool { return to == old.ID() })
		require.True(t, next.failover.CampaignNow(old.ID()))
		require.Equal(t, next, s.leaderAfter(term))
		require.Nil(t, simPut(next, "k", "new", 5*time.Second))
		require.Equal(t, raft.Leader, old.raft.State(), "the scenario: it does not know yet")
		time.Sleep(2 * time.Second) // virtual: its requests have arrived
		require.Equal(t, next, s.leader())
		s.net.Mu.Lock()
		s.net.Delay = nil
		s.net.Mu.Unlock()
		s.heal()
		require.NoError(t, <-done)
		s.converge()
		item, _, _ := next.store.Get([]byte("counter"))
		require.Equal(t, "2", string(item.Value))
	})
}

// Under load, connections keep breaking before or after their data arrives. Nothing is lost or applied twice,
// and the logs stay identical.
func TestSimBrokenConnectionsLoseNoEntries(t *testing.T) {
	longtest.Skip(t)
	first, seeds := simSeeds(t, 4)
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				s.leader()
				rnd := newRandom(int64(seed))
				ctx, cancel := within(10 * time.Second)
				defer cancel()
				wg := s.load(ctx, int64(seed), 8, 4)
				defer wg.Wait()
				s.net.Mu.Lock()
				s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
					if c.Dialled && c.Kind == peer.StreamRaft {
						switch rnd.Intn(40) {
						case 0:
							return memnet.Lost
						case 1:
							return memnet.Last
						}
					}
					return memnet.Delivered
				}
				s.net.Mu.Unlock()
				wg.Wait()
				s.net.Mu.Lock()
				s.net.OnWrite = nil
				s.net.Mu.Unlock()
				s.converge()
				s.checkCounter()
				s.checkHistory(500)
				s.checkLogs()
			})
		})
	}
}

// checkLogs fails the test if two members have different entries at the same index.
func (s *sim) checkLogs() {
	s.t.Helper()
	type held struct {
		id string
		l  *raft.Log
	}
	by := map[uint64]held{}
	compared := 0
	for _, id := range s.ids {
		s.onDisk(id, func(d *simDisk) {
			for i, l := range d.Entries {
				if one, ok := by[i]; ok {
					compared++
					require.Equal(s.t, one.l.Term, l.Term, "entry %d of %s and %s", i, one.id, id)
					require.Equal(s.t, one.l.Data, l.Data, "entry %d of %s and %s", i, one.id, id)
				}
				by[i] = held{id, l}
			}
		})
	}
	require.NotZero(s.t, compared)
}
