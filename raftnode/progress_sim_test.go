package raftnode

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/raftnode/internal/memnet"
)

// Transfers between members end when they stall, and only then.

const smallLog = 256 << 10

// runWithSnapshotNeeded runs f with a stopped follower that needs a snapshot of 2 MiB.
func runWithSnapshotNeeded(t *testing.T, f func(s *sim, behind string, write func())) {
	runSim(t, 3, func(c *Config) { c.SnapshotBytes, c.HistoryRevisions = smallLog, 1 }, func(s *sim) {
		s.converge()
		behind, rnd, writes := s.followers()[0].ID(), newRandom(1), 0
		s.crash(behind)
		write := func() {
			writes++
			require.Nil(s.t, simPut(s.leader(), fmt.Sprint("k", writes%64), rnd.noise(32<<10), time.Second))
		}
		for range 80 {
			write()
		}
		f(s, behind, write)
	})
}

// startReceiving starts a member behind a limited link, and waits until part of a snapshot has arrived.
func (s *sim) startReceiving(id string, rate int) *Node {
	s.net.Shape(id, memnet.Shape{Rate: rate})
	n := s.start(id)
	for n.snaps.PartialBytes() == 0 {
		time.Sleep(time.Millisecond) // virtual
	}
	return n
}

func TestSimFollowerVotesWhileItReceivesASnapshot(t *testing.T) {
	longtest.Skip(t)
	for name, lose := range map[string]func(*sim, string){
		"isolated":  func(s *sim, id string) { s.isolate(id) },
		"frozen":    func(s *sim, id string) { s.net.Freeze(id, true) },
		"slow link": func(s *sim, id string) { s.net.Shape(id, memnet.Shape{Rate: 2 << 10}) },
	} {
		t.Run(name, func(t *testing.T) {
			runWithSnapshotNeeded(t, func(s *sim, behind string, _ func()) {
				leader, healthy := s.leader(), s.followers()[0]
				n := s.startReceiving(behind, 4<<20)
				lose(s, leader.ID())
				require.Nil(s.t, simPut(healthy, "k", "v", 5*time.Second))
				_, err := simGet(n, "k", 5*time.Second)
				require.NoError(s.t, err)
				require.Zero(s.t, n.snaps.PartialBytes(), "the first transfer's space is freed")
			})
		})
	}
}

func TestSimMemberThatChangesHostsDuringASnapshotTransferCatchesUp(t *testing.T) {
	runWithSnapshotNeeded(t, func(s *sim, behind string, _ func()) {
		s.startReceiving(behind, 4<<20)
		s.moveHost(behind)
		_, err := simGet(s.node(behind), "k", 6*time.Second)
		require.NoError(s.t, err)
	})
}

// Each lost host leaves connections that the others believe to be open.
func TestSimLeaderClosesConnectionsFromAMembersPreviousHosts(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		id := s.followers()[0].ID()
		port := s.leader().port
		incoming := func() (conns []net.Conn) {
			port.Mu.Lock()
			defer port.Mu.Unlock()
			for c, with := range port.Conns {
				if with.ID == id && with.Incoming {
					conns = append(conns, c)
				}
			}
			return conns
		}
		for range 12 {
			old := incoming()
			require.NotEmpty(s.t, old)
			s.moveHost(id)
			require.Nil(s.t, simPut(s.node(id), "k", "v", 5*time.Second))
			time.Sleep(2 * time.Second) // virtual: for spare streams
			require.False(s.t, slices.ContainsFunc(incoming(), func(c net.Conn) bool { return slices.Contains(old, c) }),
				"a connection from the lost host is still open")
		}
	})
}

func TestSimSlowSnapshotTransferDoesNotTimeOut(t *testing.T) {
	longtest.Skip(t)
	runWithSnapshotNeeded(t, func(s *sim, behind string, _ func()) {
		s.net.Mu.Lock()
		s.net.Window = 1 << 20
		s.net.Mu.Unlock()
		n := s.startReceiving(behind, 48<<10)
		for received := int64(0); n.store.Index() < n.snaps.Begun(); time.Sleep(time.Second) { // virtual
			require.GreaterOrEqual(s.t, n.snaps.PartialBytes(), received, "the transfer started again")
			received = n.snaps.PartialBytes()
		}
		s.converge()
	})
}

func withAndWithoutTLS(t *testing.T, f func(s *sim)) {
	skipUnderTLS(t)
	t.Run("plain", func(t *testing.T) { runSim(t, 3, nil, f) })
	t.Run("tls", func(t *testing.T) { runSim(t, 3, newTestCerts(t).forAll(nil), f) })
}

// Reads time out behind the write, on the same connection.
func TestSimSlowForwardedRequestDoesNotTimeOut(t *testing.T) {
	withAndWithoutTLS(t, func(s *sim) {
		s.converge()
		time.Sleep(3 * time.Second) // virtual
		n := s.followers()[0]
		require.Nil(s.t, simPut(n, "small", "v", time.Second)) // the first write takes an extra forward
		s.net.Shape(n.ID(), memnet.Shape{Rate: 32 << 10})
		var stop atomic.Bool
		var reads sync.WaitGroup
		defer reads.Wait()
		defer stop.Store(true)
		reads.Go(func() {
			for ; !stop.Load(); time.Sleep(50 * time.Millisecond) { // virtual
				reads.Go(func() { simGet(n, "k", time.Second) })
			}
		})
		before := n.Stats().Forwards
		problem := simPut(n, "k", newRandom(1).noise(256<<10), time.Minute)
		require.Nil(s.t, problem, "after %d forwards", n.Stats().Forwards-before)
		require.Equal(s.t, before+1, n.Stats().Forwards)
	})
}

func TestSimSlowEntryTransferDoesNotTimeOut(t *testing.T) {
	longtest.Skip(t)
	withAndWithoutTLS(t, func(s *sim) {
		s.converge()
		time.Sleep(3 * time.Second) // virtual
		leader, n := s.leader(), s.followers()[0]
		s.net.Shape(n.ID(), memnet.Shape{Rate: 10 << 10})
		require.Nil(s.t, simPut(leader, "k", newRandom(1).noise(256<<10), time.Second))
		for began, index := time.Now(), leader.store.Index(); n.store.Index() < index; time.Sleep(time.Second) { // virtual
			require.Less(s.t, time.Since(began), 2*time.Minute, "the entry has not arrived")
		}
	})
}

func TestSimFollowerThatCrashedDuringASnapshotTransferCatchesUpPromptly(t *testing.T) {
	runWithSnapshotNeeded(t, func(s *sim, behind string, _ func()) {
		s.startReceiving(behind, 4<<20)
		s.crash(behind)
		time.Sleep(22 * time.Second) // virtual
		leader, other := s.leader(), s.followers()[0]
		s.start(behind)
		time.Sleep(time.Second) // virtual
		s.crash(other.ID())
		require.Nil(s.t, simPut(leader, "k", "v", 3*time.Second))
	})
}

func TestSimHeartbeatsStopIfEntriesCannotBeDelivered(t *testing.T) {
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				s.converge()
				leader, healthy, sick := s.leader(), s.followers()[0], s.followers()[1]
				if role == "leader" {
					sick = leader
				}
				s.net.Shape(sick.ID(), memnet.Shape{MTU: 1400})
				s.still(func() { require.Empty(s.t, s.writeFor(5*time.Second), "small writes pass") })
				term := leader.Term()
				simPut(leader, "large", newRandom(1).noise(2000), time.Second)
				require.Nil(s.t, simPut(healthy, "k", "v", 5*time.Second))
				require.Nil(s.t, simPut(healthy, "large", newRandom(2).noise(2000), time.Second))
				s.mu.Lock()
				for later, id := range s.leaders {
					require.False(s.t, later > term && id == sick.ID(), "it was elected again")
				}
				s.mu.Unlock()
				time.Sleep(4 * time.Second) // virtual
				require.Empty(s.t, sick.leaderID())
				require.NotEmpty(s.t, sick.Ready(0))

				s.net.Shape(sick.ID(), memnet.Shape{})
				s.converge()
				require.NotEmpty(s.t, sick.leaderID())
			})
		})
	}
}

// Neither a disk nor one bad connection keeps heartbeats from a follower.
func TestSimFollowersHungDiskOrStalledConnectionCausesNoElection(t *testing.T) {
	runSim(t, 3, func(c *Config) { c.DiskTimeout = time.Hour }, func(s *sim) {
		s.converge()
		busy := s.followers()[0].ID()
		s.crash(s.followers()[1].ID())
		s.still(func() {
			time.AfterFunc(30*time.Second, s.hangDisk(busy))
			require.Nil(s.t, simPut(s.leader(), "k", "v", time.Minute))

			var once sync.Once
			s.net.Mu.Lock()
			s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
				if c.Remote == busy && s.leader().raft.LastIndex() > s.node(busy).raft.LastIndex() {
					once.Do(c.Silence)
				}
				return memnet.Delivered
			}
			s.net.Mu.Unlock()
			require.Nil(s.t, simPut(s.leader(), "k", "w", 3*time.Second))
		})
	})
}

func TestSimFollowerCatchesUpWithOneSnapshot(t *testing.T) {
	runWithSnapshotNeeded(t, func(s *sim, behind string, write func()) {
		n := s.startReceiving(behind, 2*10*32<<10) // twice the writes
		for writes := 0; n.store.Index()+2 < s.leader().store.Index(); writes++ {
			require.Less(s.t, writes, 200)
			write()
			time.Sleep(100 * time.Millisecond) // virtual
		}
		require.EqualValues(s.t, 1, n.counters.snapshotsRestored.Load())
	})
}

func TestSimLogKeptForAFollowerIsBounded(t *testing.T) {
	longtest.Skip(t)
	for name, c := range map[string]struct {
		fault func(*sim, string)
		most  int64
	}{
		"it is too slow": {func(*sim, string) {}, 7 << 20},
		"it is gone":     {func(s *sim, id string) { s.crash(id) }, 4 * smallLog},
	} {
		t.Run(name, func(t *testing.T) {
			runWithSnapshotNeeded(t, func(s *sim, behind string, write func()) {
				s.startReceiving(behind, 32<<10)
				c.fault(s, behind)
				for range 320 {
					write()
					time.Sleep(10 * time.Millisecond) // virtual
					first, err := s.leader().logs.FirstIndex()
					require.NoError(s.t, err)
					require.Less(s.t, int64(s.leader().raft.LastIndex()-first)*32<<10, c.most)
				}
			})
		})
	}
}

// The quorum commits many more entries during the follower's round trip than raft puts into one request.
func TestSimDistantFollowerKeepsUpWithSmallEntries(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		leader, far := s.leader(), s.followers()[0]
		s.delayLinks(func(_, to string) time.Duration {
			if to != far.ID() {
				return 0
			}
			return 150 * time.Millisecond
		})
		ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
		defer cancel()
		var halfway uint64
		for deadline, _ := ctx.Deadline(); ctx.Err() == nil; {
			require.Nil(s.t, simPut(leader, "k", "v", time.Second))
			if time.Until(deadline) > time.Second {
				halfway = leader.store.Index()
			}
		}
		require.GreaterOrEqual(s.t, far.store.Index(), halfway)
	})
}
