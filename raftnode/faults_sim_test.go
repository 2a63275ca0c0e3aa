package raftnode

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/readindex"
)

// Known hazards of hashicorp/raft, each in a scenario that would expose it.

// A leader whose main goroutine hangs in a write does not notice that it was deposed. It must not serve a read
// from its state.
func TestSimDeposedLeaderConfirmsNoRead(t *testing.T) {
	runSim(t, 3, func(c *Config) { c.DiskTimeout = time.Hour }, func(s *sim) {
		old := s.leader()
		require.Nil(t, simPut(old, "k", "old", time.Second))
		old.logs.MayQueue = nil // raft's main goroutine writes synchronously, as for a configuration
		hang := make(chan struct{})
		d := s.members[old.ID()].disk
		d.Mu.Lock()
		d.Hang = hang
		d.Mu.Unlock()
		go simPut(old, "other", "x", time.Second) // raft's main goroutine now hangs
		time.Sleep(50 * time.Millisecond)         // virtual
		s.isolate(old.ID())

		var next *Node
		for next == nil || next == old {
			time.Sleep(50 * time.Millisecond) // virtual
			next = s.leader()
		}
		require.Nil(t, simPut(next, "k", "new", time.Second))
		require.Equal(t, raft.Leader, old.raft.State(), "the scenario: it does not know yet")
		v, err := simGet(old, "k", time.Second)
		if err == nil {
			t.Errorf("the deposed leader confirmed a read of %q", v)
		}
		s.heal()
		d.Mu.Lock()
		d.Hang = nil
		d.Mu.Unlock()
		close(hang)
		v, err = simGet(old, "k", 5*time.Second)
		require.NoError(t, err)
		require.Equal(t, "new", v)
		s.converge()
	})
}

// A new leader confirms no read until an entry of its own term is committed, because it does not know the
// commit index before that.
func TestSimNoReadBeforeTheTermStartEntry(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		n := s.leader()
		q := n.proposer
		lead := q.Leading()
		require.NotNil(t, lead)
		q.Serve(nil) // as between the election and the term-start entry
		_, err := n.reads.ConfirmLeadership(n.ctx)
		require.ErrorIs(t, err, readindex.ErrNotLeading)
		q.Serve(lead)
		ri, err := n.reads.ConfirmLeadership(n.ctx)
		require.NoError(t, err)
		require.GreaterOrEqual(t, ri.Index, lead.Start)
		require.GreaterOrEqual(t, n.store.Index(), lead.Start, "the marker is applied")
	})
}

// A new leader's first read sees a write that was acknowledged just before its predecessor died, although it
// did not know that entry to be committed.
func TestSimFirstReadOfANewLeaderSeesEarlierWrites(t *testing.T) {
	runSim(t, 5, nil, func(s *sim) {
		for round := range 5 {
			old := s.leader()
			s.converge()
			time.Sleep(time.Second) // virtual
			value := strconv.Itoa(round)
			require.Nil(t, simPut(old, "k", value, time.Second))
			s.crash(old.ID())
			var next *Node
			for next == nil {
				time.Sleep(20 * time.Microsecond) // virtual
				for _, n := range s.up() {
					if n.raft.State() == raft.Leader {
						next = n
					}
				}
			}
			v, err := simGet(next, "k", 5*time.Second)
			require.NoError(t, err)
			require.Equal(t, value, v)
			s.start(old.ID())
		}
	})
}

// Non-voters' acks do not count.
func TestSimNonvotersCannotConfirmARead(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		n := s.leader()
		for _, f := range s.followers() {
			require.NoError(t, n.raft.DemoteVoter(raft.ServerID(f.ID()), 0, time.Second).Error())
			break
		}
		// Of two voters, the other is isolated. Only the non-voter responds.
		for _, f := range s.followers() {
			if f.role() == "follower" {
				s.isolate(f.ID())
			}
		}
		ctx, cancel := within(100 * time.Millisecond)
		defer cancel()
		_, err := n.reads.ConfirmLeadership(ctx)
		require.Error(t, err)
	})
}

// A leader whose disk hangs is replaced, although its heartbeats go on.
func TestSimLeaderWithAHungDiskIsReplaced(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		old := s.leader()
		d := s.members[old.ID()].disk
		d.Mu.Lock()
		d.Hang = make(chan struct{})
		d.Mu.Unlock()
		p := simPut(old, "k", "v", 20*time.Second)
		require.NotNil(t, p)
		<-old.Failed()
		require.ErrorContains(t, old.Err(), "takes longer than 5s")
		next := s.leader()
		for next == old {
			time.Sleep(50 * time.Millisecond) // virtual
			next = s.leader()
		}
		require.Nil(t, simPut(next, "k", "w", 5*time.Second))
		require.NotEmpty(t, old.Ready(0))
		require.NotNil(t, simPut(old, "k", "v", time.Second))
		_, err := simGet(old, "k", time.Second)
		require.Error(t, err)
		d.Mu.Lock()
		close(d.Hang)
		d.Hang = nil
		d.Mu.Unlock()
	})
}

// A failed sync stops only that member, and is never retried.
func TestSimFailedSyncStopsTheMember(t *testing.T) {
	for _, who := range []string{"leader", "follower"} {
		t.Run(who, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				n := s.leader()
				if who == "follower" {
					n = s.followers()[0]
				}
				require.Nil(t, simPut(n, "a", "1", time.Second))
				d := s.members[n.ID()].disk
				d.Mu.Lock()
				d.Failing = errors.New("input/output error")
				d.Mu.Unlock()
				p := simPut(s.leader(), "k", "v", 5*time.Second)
				if who == "follower" {
					require.Nil(t, p, "two of three are enough")
				}
				<-n.Failed()
				<-n.Done()
				require.ErrorContains(t, n.Err(), "simulated log: input/output error")
				for _, other := range s.up() {
					if other != n {
						require.Nil(t, simPut(other, "k", "w", 10*time.Second))
					}
				}
				s.crash(n.ID())
				d.Mu.Lock()
				d.Failing = nil
				d.Mu.Unlock()
				s.start(n.ID())
				s.converge()
			})
		})
	}
}

// A corrupt entry stops a running member, but not its process, and Close leaks nothing.
func TestSimCorruptEntryStopsARunningMember(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		f := s.followers()[0]
		require.Nil(t, simPut(f, "k", "v", time.Second))
		s.crash(f.ID())
		for i := range 20 {
			require.Nil(t, simPut(s.leader(), "k", strconv.Itoa(i), time.Second))
		}
		leader := s.leader()
		ld := s.members[leader.ID()].disk
		ld.Mu.Lock()
		victim := ld.Last - 5
		l := *ld.Entries[victim]
		l.Data = append([]byte(nil), l.Data...)
		l.Data[len(l.Data)-1] ^= 1
		ld.Entries[victim] = &l
		ld.Mu.Unlock()
		leader.logs.Forget()
		s.start(f.ID()) // needs what the leader cannot read
		<-leader.Failed()
		require.ErrorContains(t, leader.Err(), fmt.Sprintf("log entry %d in simulated log: does not match its checksum", victim))
		for s.leader() == leader {
			time.Sleep(50 * time.Millisecond) // virtual
		}
		s.crash(leader.ID())
		require.Nil(t, simPut(s.leader(), "k", "after", 10*time.Second))
		// Open rejects the corrupt log, and names it.
		_, err := Open(Config{
			ID: leader.ID(), storage: ld.storage(raftconf.OriginOf(addresses(s.peers()), ""), s.peers()), PeerListener: s.net.Listen(leader.ID()),
			Logger: testLog(t), InitialCluster: s.peers(),
		})
		require.ErrorContains(t, err, fmt.Sprintf("log entry %d in simulated log", victim))
	})
}

// A read on a follower of an idle cluster does not wait for the next
// AppendEntries to learn of the commit that the follower already holds.
func TestSimFollowerLearnsTheCommitIndexFromAReadIndexResponse(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, f := s.leader(), s.followers()[0]
		time.Sleep(time.Second) // virtual: idle
		for i := range 20 {
			require.Nil(t, simPut(leader, "k", strconv.Itoa(i), time.Second))
			start := time.Now()
			v, err := simGet(f, "k", time.Second)
			require.NoError(t, err)
			require.Equal(t, strconv.Itoa(i), v)
			// In virtual time: two round trips of 0.2 ms, and no other wait.
			require.Less(t, time.Since(start), 2*time.Millisecond)
			time.Sleep(200 * time.Millisecond) // virtual
		}
	})
}

// After the last write, neither watches on followers nor clients that wrote elsewhere wait for raft's next
// message.
func TestSimWatchesOnFollowersSeeTheLastWritePromptly(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, f, other := s.leader(), s.followers()[0], s.followers()[1]
		w, err := f.store.Watch(nil, f.store.Revision()+1)
		require.NoError(t, err)
		defer w.Close()
		time.Sleep(time.Second) // virtual: idle
		for i := range 20 {
			require.Nil(t, simPut(leader, "k", strconv.Itoa(i), time.Second))
			revision := leader.store.Revision()
			start := time.Now()
			for f.store.Revision() < revision {
				time.Sleep(100 * time.Microsecond) // virtual
			}
			ctx, cancel := within(time.Second)
			_, err := other.AwaitRead(ctx, ReadOptions{Consistency: Session, MinRevision: revision})
			cancel()
			require.NoError(t, err)
			require.Less(t, time.Since(start), 8*time.Millisecond) // virtual
			time.Sleep(200 * time.Millisecond)                     // virtual
		}
	})
}

// A client that writes and then reads through a follower does not wait for a poll, because the forward's
// response carried the commit index.
func TestSimForwardResponseCarriesTheCommitIndex(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		f := s.followers()[0]
		time.Sleep(time.Second) // virtual: idle
		for i := range 20 {
			require.Nil(t, simPut(f, "k", strconv.Itoa(i), time.Second))
			start := time.Now()
			read := ReadOptions{Consistency: Session, MinRevision: s.leader().store.Revision()}
			if i%2 == 1 {
				read = ReadOptions{} // linearizable: the leader reports the same index again
			}
			ctx, cancel := within(time.Second)
			_, err := f.AwaitRead(ctx, read)
			cancel()
			require.NoError(t, err)
			require.Less(t, time.Since(start), readindex.CommitPollPause) // virtual
			time.Sleep(200 * time.Millisecond)                            // virtual
		}
	})
}

// A burst's last entries are replicated at once: with a pipeline they would
// wait for CommitTimeout.
func TestSimLastEntriesOfABurstReplicateWithoutDelay(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		_, err := leader.transport.AppendEntriesPipeline("n2", "n2")
		require.ErrorIs(t, err, raft.ErrPipelineReplicationNotSupported)
		for range 20 {
			start := time.Now()
			var wg sync.WaitGroup
			for i := range 64 {
				wg.Go(func() {
					if p := simPut(leader, strconv.Itoa(i), "v", time.Second); p != nil {
						t.Error(p)
					}
				})
			}
			wg.Wait()
			require.Less(t, time.Since(start), 20*time.Millisecond) // virtual
		}
	})
}

// Every caller gets a result, whatever is in flight when the member closes.
func TestSimCloseUnblocksAllReadsAndWritesInFlight(t *testing.T) {
	for round := range 10 {
		runSim(t, 3, nil, func(s *sim) {
			n := s.up()[round%3]
			s.leader()
			var wg sync.WaitGroup
			for i := range 50 {
				wg.Go(func() {
					for j := range 20 {
						time.Sleep(time.Duration(i*j) * 10 * time.Microsecond) // virtual
						simPut(n, strconv.Itoa(i), "v", time.Minute)
						simGet(n, "k", time.Minute)
					}
				})
			}
			time.Sleep(time.Duration(round) * 300 * time.Microsecond) // virtual
			ctx, cancel := context.WithCancel(context.Background())
			cancel()
			start := time.Now()
			n.Close(ctx)
			wg.Wait()
			require.Less(t, time.Since(start), 10*time.Second, "nobody waits for the end of the minute")
		})
	}
}

// A graceful stop transfers leadership to an up-to-date member, even if another is dead, and fails no write
// through other members.
func TestSimGracefulStopTransfersLeadership(t *testing.T) {
	longtest.Skip(t)
	for _, dead := range []bool{false, true} {
		t.Run(fmt.Sprint("dead=", dead), func(t *testing.T) {
			runSim(t, 5, nil, func(s *sim) {
				old := s.leader()
				survivors := s.followers()
				if dead {
					s.crash(survivors[0].ID())
					survivors = survivors[1:]
				}
				require.Nil(t, simPut(old, "k", "before", 5*time.Second))
				ctx, cancel := within(2 * time.Second)
				defer cancel()
				var wg sync.WaitGroup
				for i := range 16 {
					wg.Go(func() {
						n := survivors[i%len(survivors)]
						for ctx.Err() == nil {
							if p := simPut(n, fmt.Sprint("w", i), "v", 10*time.Second); p != nil {
								t.Errorf("a write through a survivor failed: %v", p)
								return
							}
						}
					})
				}
				time.Sleep(100 * time.Millisecond) // virtual
				closing, done := within(5 * time.Second)
				defer done()
				start := time.Now()
				require.NoError(t, old.Close(closing))
				took := time.Since(start)
				require.Less(t, took, 200*time.Millisecond, "less than an election timeout: virtual time")
				s.members[old.ID()].node = nil
				wg.Wait()
				require.NotEqual(t, old, s.leader())
			})
		})
	}
}

// A member campaigns only at its own leader's request, and not while it lacks entries.
func TestSimInvalidCampaignRequestsAreRefused(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		f, g := s.followers()[0], s.followers()[1]
		term, last := leader.raft.CurrentTerm(), leader.raft.LastIndex()
		ask := func(n *Node, from string, term, last uint64) string {
			return n.servePromote(context.Background(), from, &trivetpb.PromoteRequest{Term: term, LastIndex: last}).Refused
		}
		require.Contains(t, ask(f, g.ID(), term, last), "does not follow")
		require.Contains(t, ask(f, leader.ID(), term-1, last), "does not follow")
		require.Contains(t, ask(f, leader.ID(), term, last+1), "its log ends at")
		require.Contains(t, ask(leader, f.ID(), term, last), "does not follow")
		require.Error(t, leader.raft.LeadershipTransfer().Error(), "raft's own way is closed")
	})
}

// Replication resumes at once when a member returns after a long absence.
func TestSimLongAbsentMemberCatchesUpAtOnce(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		away := s.followers()[0].ID()
		s.crash(away)
		for range 60 {
			require.Nil(t, simPut(s.leader(), "k", "v", time.Second))
			time.Sleep(time.Second) // virtual
		}
		n := s.start(away)
		start := time.Now()
		v, err := simGet(n, "k", 5*time.Second)
		require.NoError(t, err)
		require.Equal(t, "v", v)
		require.Less(t, time.Since(start), time.Second) // virtual
	})
}

// Constant leader changes block no caller.
func TestSimConstantLeaderChangesBlockNoCaller(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		for i := range 40 {
			n := s.leader()
			require.Nil(t, simPut(n, "k", strconv.Itoa(i), 5*time.Second))
			ctx, cancel := within(5 * time.Second)
			require.NoError(t, n.handOver(ctx))
			cancel()
		}
		s.converge()
		v, err := simGet(s.up()[0], "k", time.Second)
		require.NoError(t, err)
		require.Equal(t, "39", v)
	})
}

// Weaker reads get the requested consistency, and their proofs report it.
func TestSimSessionBoundedAndStaleReadsMeetTheirConsistencyLevels(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, f := s.leader(), s.followers()[0]
		read := func(o ReadOptions) (Proof, *trivetpb.Problem) {
			ctx, cancel := within(500 * time.Millisecond)
			defer cancel()
			proof, err := f.AwaitRead(ctx, o)
			var p *trivetpb.Problem
			errors.As(err, &p)
			return proof, p
		}
		proof, p := read(ReadOptions{Consistency: Session}) // waits until there is a state
		require.Nil(t, p)
		require.False(t, proof.Proven, "nothing was confirmed since the start")
		_, p = read(ReadOptions{Consistency: Stale})
		require.Nil(t, p)
		proof, p = read(ReadOptions{Consistency: Bounded, MaxStaleness: time.Second})
		require.Nil(t, p)
		require.Equal(t, Linearizable, proof.Consistency, "it had to be confirmed")
		time.Sleep(100 * time.Millisecond) // virtual
		proof, p = read(ReadOptions{Consistency: Bounded, MaxStaleness: time.Second})
		require.Nil(t, p)
		require.Equal(t, Bounded, proof.Consistency)
		require.InDelta(t, 100, proof.Staleness.Milliseconds(), 5)

		require.Nil(t, simPut(leader, "k", "v", time.Second))
		rev := leader.store.Revision()
		_, p = read(ReadOptions{Consistency: Session, MinRevision: rev})
		require.Nil(t, p)
		require.GreaterOrEqual(t, f.store.Revision(), rev)
		_, p = read(ReadOptions{Consistency: Session, MinRevision: rev + 1})
		require.Equal(t, trivetpb.Code_NOT_FRESH, p.GetCode())

		s.isolate(f.ID())
		time.Sleep(2 * time.Second) // virtual
		proof, p = read(ReadOptions{Consistency: Stale})
		require.Nil(t, p)
		require.Greater(t, proof.Staleness, 2*time.Second)
		_, p = read(ReadOptions{Consistency: Bounded, MaxStaleness: time.Second})
		require.NotNil(t, p, "too old, and nobody to confirm it")
		_, p = read(ReadOptions{})
		require.Equal(t, trivetpb.Code_NO_LEADER, p.GetCode())
	})
}

// A member that starts alone does not know its commit index. Reads must fail rather than report missing keys.
func TestSimReadsFailAfterARestartUntilALogEntryIsApplied(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		require.Nil(t, simPut(s.leader(), "k", "v", time.Second))
		for _, id := range s.ids {
			s.crash(id)
		}
		n := s.start(s.ids[0])
		read := func(c Consistency) *trivetpb.Problem {
			ctx, cancel := within(time.Second)
			defer cancel()
			_, err := n.AwaitRead(ctx, ReadOptions{Consistency: c, MaxStaleness: time.Hour})
			var p *trivetpb.Problem
			errors.As(err, &p)
			return p
		}
		require.Equal(t, trivetpb.Code_NOT_FRESH, read(Stale).GetCode())
		require.Equal(t, trivetpb.Code_NOT_FRESH, read(Session).GetCode())
		require.Equal(t, trivetpb.Code_NO_LEADER, read(Bounded).GetCode())
		s.start(s.ids[1])
		s.leader()
		require.Nil(t, read(Session))
		require.Nil(t, read(Stale))
		_, found, _ := n.Store().Get([]byte("k"))
		require.True(t, found)
	})
}

// Without a leader, a queued write fails as not applied, and leaves the queue empty.
func TestSimWriteWithoutALeaderIsNotApplied(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.leader()
		n := s.up()[0]
		s.isolate(n.ID())
		time.Sleep(time.Second) // virtual
		for range 300 {
			p := simPut(n, "k", "v", 10*time.Millisecond)
			require.Equal(t, trivetpb.Code_NO_LEADER, p.GetCode())
			require.False(t, p.Unknown)
		}
		require.Zero(t, n.Stats().PendingBytes)
		s.heal()
		require.Nil(t, simPut(n, "k", "v", 5*time.Second))
	})
}

// A leader that is isolated during a write reports an unknown outcome.
func TestSimWriteToAnIsolatedLeaderReportsAnUnknownOutcome(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		old := s.leader()
		require.Nil(t, simPut(old, "k", "u", time.Second))
		s.isolate(old.ID())
		p := simPut(old, "k", "v", 50*time.Millisecond)
		require.True(t, p.GetUnknown(), "it is in a log, and may yet be committed")
		// A caller that waits long enough succeeds: the write is requeued once another entry has replaced it.
		done := make(chan *trivetpb.Problem)
		go func() { done <- simPut(old, "k", "w", 30*time.Second) }()
		time.Sleep(2 * time.Second) // virtual
		s.heal()
		require.Nil(t, <-done)
		synctest.Wait()
		s.converge()
	})
}
