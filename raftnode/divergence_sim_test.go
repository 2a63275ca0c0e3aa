package raftnode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/memnet"
	"trivet/store"
)

// Rare interleavings that could make members diverge, apply a write twice, or report a wrong outcome. These
// tests arrange them deterministically.

// another waits until a different member leads.
func (s *sim) another(not *Node) *Node {
	n := s.leader()
	for n == not {
		time.Sleep(20 * time.Millisecond) // virtual
		n = s.leader()
	}
	return n
}

// makeLead makes a member campaign until it leads.
func (s *sim) makeLead(n *Node) {
	s.t.Helper()
	for range 100 {
		l := s.leader()
		if l == n {
			return
		}
		n.servePromote(context.Background(), l.ID(), &trivetpb.PromoteRequest{Term: l.raft.CurrentTerm(), LastIndex: l.raft.LastIndex()})
		time.Sleep(300 * time.Millisecond) // virtual
	}
	s.t.Fatalf("%s does not come to lead", n.ID())
}

// lose makes the leader store entries that are never replicated.
func (s *sim) lose(leader *Node) {
	s.t.Helper()
	s.isolate(leader.ID())
	for range groupcommit.MaxInFlightFar {
		require.True(s.t, simPut(leader, "lost", "x", 5*time.Millisecond).GetUnknown())
	}
}

// A request commits nothing beyond its own entries, even if the follower's log continues with a deposed
// leader's.
func TestSimAppendEntriesCommitsNothingBeyondItsLastEntry(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		old := s.leader()
		require.Nil(t, simPut(old, "k", "v", time.Second))
		s.converge()
		// Slow the next leader's first write, so that its commit index advances while its replication to the
		// absent member backs off.
		for _, n := range s.followers() {
			d, slow := s.members[n.ID()].disk, true
			d.Mu.Lock()
			d.Delay = func() time.Duration {
				if slow && n.raft.State() == raft.Leader {
					slow = false
					return 3500 * time.Millisecond
				}
				return 300 * time.Microsecond
			}
			d.Mu.Unlock()
		}
		s.lose(old)
		s.crash(old.ID())
		s.heal()
		next := s.another(old)
		require.Nil(t, simPut(next, "a", "yes", time.Second))
		require.Nil(t, simPut(next, "b", "yes", time.Second))
		n := s.start(old.ID())
		time.Sleep(3 * time.Second) // virtual
		v, err := simGet(n, "a", time.Second)
		require.NoError(t, err)
		require.Equal(t, "yes", v)
		s.converge()
	})
}

// A member that becomes leader never replicates a deposed leader's entries that precede a snapshot it has
// installed.
func TestSimStaleEntriesBeforeAnInstalledSnapshotAreNeverReplicated(t *testing.T) {
	longtest.Skip(t)
	// The snapshot ends before the stale entries do, with them, and after them.
	for more := range groupcommit.MaxInFlightFar + 3 {
		t.Run(fmt.Sprint("more=", more), func(t *testing.T) { testNoStaleEntries(t, more) })
	}
}

func testNoStaleEntries(t *testing.T, more int) {
	runSim(t, 5, nil, func(s *sim) {
		old := s.leader()
		require.Nil(t, simPut(old, "k", "v", time.Second))
		s.converge()
		away := s.followers()[0]
		s.crash(away.ID()) // down for now: it will later need the entries below the snapshot
		s.lose(old)
		next := s.another(old)
		require.Nil(t, simPut(next, "acked", "yes", time.Second))
		for range more {
			require.Nil(t, simPut(next, "acked", "yes", time.Second))
		}
		next.cfg.SnapshotBytes = 4 // keeps no trailing log
		require.NoError(t, next.snapshot())
		s.heal()
		time.Sleep(2 * time.Second) // virtual
		require.Nil(t, simPut(next, "more", "1", time.Second))
		v, err := simGet(old, "acked", time.Second)
		require.NoError(t, err)
		require.Equal(t, "yes", v)

		s.crash(next.ID())
		s.makeLead(old)
		n := s.start(away.ID())
		time.Sleep(2 * time.Second) // virtual
		v, err = simGet(n, "acked", time.Second)
		require.NoError(t, err)
		require.Equal(t, "yes", v)
		s.converge()
	})
}

// keepsAndFails is a log whose sync fails although the entries reach the disk.
type keepsAndFails struct{ *simDisk }

func (k keepsAndFails) StoreLogs(l []*raft.Log) error {
	_ = k.simDisk.StoreLogs(l)
	return errors.New("input/output error")
}

// slowListener delays the member's shutdown slightly beyond raft's.
type slowListener struct{ net.Listener }

func (l slowListener) Close() error {
	time.Sleep(time.Millisecond) // virtual
	return l.Listener.Close()
}

// A write whose sync failed may be on disk all the same.
func TestSimWriteWhoseLogSyncFailsReportsAnUnknownOutcome(t *testing.T) {
	runSim(t, 1, func(c *Config) { c.PeerListener = slowListener{c.PeerListener} }, func(s *sim) {
		n := s.leader()
		require.Nil(t, simPut(n, "k", "before", time.Second))
		n.logs.Inner = keepsAndFails{s.members[n.ID()].disk}
		p := simPut(n, "k", "v", 5*time.Second)
		require.True(t, p.GetUnknown())
		<-n.Failed()
		s.crash(n.ID())
		n = s.start(n.ID())
		s.leader()
		v, err := simGet(n, "k", 5*time.Second)
		require.NoError(t, err)
		require.Equal(t, "v", v, "the scenario: it is")
	})
}

// stallingLog is a log handler that stalls on one message.
type stallingLog struct {
	slog.Handler
	message string
	stall   *atomic.Int64 // nanoseconds
}

func (h stallingLog) Enabled(context.Context, slog.Level) bool { return true }
func (h stallingLog) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h stallingLog) WithGroup(string) slog.Handler            { return h }
func (h stallingLog) Handle(_ context.Context, r slog.Record) error {
	if r.Message == h.message {
		time.Sleep(time.Duration(h.stall.Load())) // virtual
	}
	return nil
}

// A late notice of an earlier term's end must not requeue entries of the current term, which would be applied
// twice.
func TestSimLateStepDownNoticeAppliesNothingTwice(t *testing.T) {
	var stall atomic.Int64
	runSim(t, 3, func(c *Config) {
		c.Logger = slog.New(stallingLog{message: "leadership ended", stall: &stall})
	}, func(s *sim) {
		a, b := s.leader(), s.followers()[0]
		s.awaitLevel(a, store.Level) // or that entry intervenes, and the transfer's target falls behind
		s.awaitKeys()
		take := func(n, from *Node) {
			for range 400 {
				r := n.servePromote(context.Background(), from.ID(), &trivetpb.PromoteRequest{
					Term: from.raft.CurrentTerm(), LastIndex: from.raft.LastIndex()})
				if r.Refused == "" {
					break
				}
				time.Sleep(5 * time.Millisecond) // virtual
			}
			for n.raft.State() != raft.Leader {
				time.Sleep(time.Millisecond) // virtual
			}
			time.Sleep(20 * time.Millisecond) // virtual
		}
		s.add(a)
		stall.Store(int64(time.Second)) // a leader that is stuck for longer steps down
		take(b, a)
		take(a, b)
		take(b, a)
		take(a, b)
		time.Sleep(time.Second) // virtual: it processes its leadership notices
		for a.proposer.Leading() == nil {
			time.Sleep(5 * time.Millisecond) // virtual
		}
		d := s.members[a.ID()].disk
		d.Mu.Lock()
		d.Delay = func() time.Duration { return 40 * time.Millisecond }
		d.Mu.Unlock()
		for range 60 {
			s.add(a)
		}
		require.EqualValues(t, 61, s.added)
		s.converge()
		item, _, _ := a.store.Get([]byte("counter"))
		require.Equal(t, "61", string(item.Value))
	})
}

// A leadership does not start if its term ended before the term-start entry was handled.
func TestSimLeadershipNeverStartsInAnEndedTerm(t *testing.T) {
	var once atomic.Bool
	var cluster atomic.Pointer[sim]
	runSim(t, 3, func(c *Config) {
		id, led := c.ID, c.onLeading
		c.onLeading = func(term uint64) { // between the check of the term and Serve
			led(term)
			if once.CompareAndSwap(false, true) {
				cluster.Load().isolate(id)
				time.Sleep(time.Second) // virtual: the lease ends
				cluster.Load().heal()
			}
		}
	}, func(s *sim) {
		cluster.Store(s)
		time.Sleep(3 * time.Second) // virtual
		s.leader()
		for _, n := range s.up() {
			for range groupcommit.MaxInFlightFar + 2 {
				simPut(n, "x", "y", 500*time.Millisecond)
			}
			require.Nil(t, simPut(n, "k", "v", 10*time.Second))
		}
	})
}

// A voter that is more distant than the quorum still gets connected, with a single dial.
func TestSimReadsDoNotRepeatedlyRedialADistantVoter(t *testing.T) {
	var far atomic.Pointer[string]
	var dials atomic.Int64
	runSim(t, 3, func(c *Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if id := far.Load(); id != nil && address == memnet.Addr(*id) {
				dials.Add(1)
				select {
				case <-time.After(5 * time.Millisecond): // virtual
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
			return dial(ctx, address)
		}
	}, func(s *sim) {
		l := s.leader()
		id := s.followers()[0].ID()
		time.Sleep(time.Second) // virtual
		far.Store(&id)
		for range 500 {
			_, err := simGet(l, "k", time.Second)
			require.NoError(t, err)
		}
		require.Less(t, dials.Load(), int64(5))
	})
}

// A round fails as soon as a quorum is impossible.
func TestSimConfirmLeadershipFailsAsSoonAsAQuorumIsImpossible(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		l := s.leader()
		_, err := l.reads.ConfirmLeadership(l.ctx)
		require.NoError(t, err)
		for _, f := range s.followers() {
			s.crash(f.ID())
		}
		start := time.Now()
		_, err = l.reads.ConfirmLeadership(l.ctx)
		require.Error(t, err)
		require.Less(t, time.Since(start), 50*time.Millisecond) // virtual
	})
}

// Results that do not fit into one response to a follower are fetched again.
func TestSimOversizedForwardResultsAreFetchedAgain(t *testing.T) {
	runSim(t, 3, func(c *Config) { c.QueueBytes = 1 << 30 }, func(s *sim) {
		l, f := s.leader(), s.followers()[0]
		for i := range 7 {
			require.Nil(t, simPut(l, "big"+strconv.Itoa(i), string(make([]byte, 1<<20)), 5*time.Second))
		}
		txn := &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{Then: []*trivetpb.Op{
			{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{Range: &trivetpb.KeyRange{Start: []byte("big"), End: []byte("bih")}}}},
		}}}}}}
		commands := make([]*trivetpb.Command, 8)
		for i := range commands {
			commands[i] = txn
		}
		ctx, cancel := within(10 * time.Minute)
		defer cancel()
		start := time.Now()
		rs, err := f.Propose(ctx, commands)
		require.NoError(t, err)
		require.Less(t, time.Since(start), 5*time.Second) // virtual
		require.Nil(t, rs[0].Problem)
		require.Nil(t, rs[7].Problem)
		require.Len(t, rs[7].GetTxn().Results[0].GetRange().Items, 7)
	})
}

// The leader rejects an unknown forwarded command before it can stop every member, and accepts the rest of the
// batch.
func TestSimUnknownForwardedCommandIsRefused(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		l, f := s.leader(), s.followers()[0]
		good, err := put("k", "v").MarshalVT()
		require.NoError(t, err)
		marker, err := (&trivetpb.Command{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Term: 1}}}).MarshalVT()
		require.NoError(t, err)
		r := l.serveForward(context.Background(), f.ID(), &trivetpb.ForwardRequest{Commands: [][]byte{
			{0xff}, good, {0xfa, 0x3f, 1, 0}, marker, {},
		}})
		require.Nil(t, r.Problem)
		for i, res := range r.Results {
			require.Equal(t, i == 1, res.Problem == nil, "%d: %v", i, res.Problem)
		}
		require.Empty(t, l.serveForward(context.Background(), f.ID(), &trivetpb.ForwardRequest{}).Results)
		s.converge()
	})
}
