package raftnode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/raftstore"
	"trivet/raftnode/internal/transport"
	"trivet/store"
	"trivet/trivetpb"
)

// Node is one member of a cluster. Its methods may be called by any number of
// goroutines at once.
//
// Goroutines, all ended by Close: raft's own; the transport's pump; the peer
// port's accept loop with one for each connection; the proposer's dispatcher;
// one that follows leadership; one that tells raft of commits; one that takes
// snapshots; one that keeps the replicated clock; one that raises the level; one that
// compares its state with the leader's; one that meets the other first members, until
// a new cluster begins; one that has the cluster know this member as it is; one that
// keeps the liveness streams, and one for each of those; one that replaces a dead
// leader; two that record progress (rollback.go); and short ones for forwards, confirmations and other questions (spawn).
type Node struct {
	cfg     Config
	cluster atomic.Pointer[string] // nil before the bootstrap
	log     *slog.Logger
	started time.Time
	// advertise is where the others are to look for this member.
	advertise string

	storage      *storage
	logs         *raftstore.Log
	stable       *raftstore.Stable
	snaps        *snapshotStore
	port         *peer.Port
	peers        *peer.Clients
	transport    *transport.Transport
	raft         *raft.Raft
	store        *store.Store
	counters     *counters
	activity     atomic.Pointer[ActivitySource]
	compare      comparison
	proposer     *groupcommit.Queue
	beganLeading chan struct{} // one notice for keepLevel
	snapshots    *snapshotter
	commits      *commits
	news         *commitNews
	confs        *raftconf.Configurations
	bootstrapper *bootstrapper
	changing     chan struct{} // holds a place for each change of the membership that waits
	formed       atomic.Bool
	liveness     *liveness
	witness      *witness
	twins        twins
	introduce    introductions
	space        func() (free, size uint64) // of the data folder's disk

	silence silence
	// concededUntil is until when this voter leaves an election to one that is
	// ahead of it, in nanoseconds from when it was started (deadleader.go).
	concededUntil atomic.Int64

	confirmRounds, askRounds      rounds
	poll                          poll
	appliedIndex, appliedRevision waiters

	ctx         context.Context // ends when the node stops
	cancel      context.CancelFunc
	raftStopped chan struct{} // closed when raft has ended
	raftRuns    atomic.Bool
	raftQuiet   atomic.Bool

	transferring chan struct{} // taken by the transfer of leadership under way

	signalMu sync.Mutex
	signal   chan struct{} // closed at the next change of leader

	clockWake chan struct{} // has room for one: look at the next deadline again

	proofMu    sync.Mutex
	provenAsOf time.Time

	contactMu sync.Mutex
	contacts  map[string]contact

	// spawn's goroutines; the mutex orders Add before Wait.
	spawnMu  sync.Mutex
	spawning bool
	wg       sync.WaitGroup

	failMu   sync.Mutex
	failErr  error         // why the node took itself out of service
	failed   chan struct{} // closed with failErr
	resigned bool          // Resign was called
	stopping bool          // Close was called
	closed   chan struct{} // closed when Close has done its work
	closeErr error
}

// errStopped is the end of what was waiting when the node stopped.
var errStopped = errors.New("raftnode: the node has stopped")

// peerAddress finds where a member's peer port is. A member that was let in and
// has no entry yet looks where the others were then.
func (n *Node) peerAddress(id string) (string, error) {
	conf := n.configuration()
	if s, ok := raftconf.ServerOf(conf, id); ok {
		return raftconf.PeerOf(s), nil
	}
	if at := n.storage.peers[id]; at != "" && len(conf.Servers) == 0 {
		return at, nil // let in, or to be one of the first, and no entry yet
	}
	return "", fmt.Errorf("%q is no member of the cluster", id)
}

// spawn runs f in a goroutine that Close waits for; false, and f is not run,
// if the node has stopped.
func (n *Node) spawn(f func()) bool {
	n.spawnMu.Lock()
	defer n.spawnMu.Unlock()
	if !n.spawning {
		return false
	}
	n.wg.Go(f)
	return true
}

// Propose writes commands and returns a result for each, in their order; they
// are applied in any order, each on its own. It takes them on any node: one
// that does not lead sends them to the leader. They go out again, to whoever
// leads by then, until they have an answer or the context ends, and are applied
// once at most: a command without a session or an idempotency key is given an
// identity of the node's (groupcommit/identity.go). Commands are not checked here
// (store.CheckCommand).
//
// A command that did not get through has a Result with a Problem: NO_LEADER,
// DRAINING or TIMEOUT with Unknown unset if it was certainly not applied,
// TIMEOUT with Unknown set if it may have been or may yet be: the context
// ended, or the node stopped, with the command under way. The error is a
// *trivetpb.Problem if none was taken: OVERLOADED, DRAINING, TOO_LARGE.
//
// Results must not be changed. Commands may be used again once Propose has
// returned.
func (n *Node) Propose(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	return n.proposer.Propose(ctx, commands)
}

// Store is the local state; AwaitRead says how fresh it is.
func (n *Node) Store() *store.Store { return n.store }

// ID is the member's id.
func (n *Node) ID() string { return n.cfg.ID }

// Term is the present term of Raft, as far as this node knows.
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// PeerAddr is the address that the peer port listens on.
func (n *Node) PeerAddr() string { return n.port.Ln.Addr().String() }

// Failed is closed when the node has taken itself out of service, for a reason
// that Err tells. It stays a Node: reads marked stale work, unless the reason is
// that its state differs from the others' (compare.go), and Close.
func (n *Node) Failed() <-chan struct{} { return n.failed }

// Done is closed when the node takes no part in its cluster any more, because it
// has failed or was closed: its Store stays as it is then.
func (n *Node) Done() <-chan struct{} { return n.ctx.Done() }

// Err is why the node took itself out of service, nil if it has not.
func (n *Node) Err() error { return n.failure() }

func (n *Node) failure() error {
	n.failMu.Lock()
	defer n.failMu.Unlock()
	return n.failErr
}

// running says whether raft's goroutines are at work: before, an error can be
// returned from Open.
func (n *Node) running() bool { return n.raftRuns.Load() }

// stopped says why the node takes nothing any more, nil if it does. It
// returns an error that is nil, not a nil *Problem.
func (n *Node) stopped() error {
	if err := n.failure(); err != nil {
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the node has failed: " + err.Error()}
	}
	if n.ctx.Err() != nil {
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the node has stopped"}
	}
	return nil
}

// fail takes the node out of service: nobody can reach it and it reaches
// nobody from here on, so that others take over at once, whatever raft's main
// goroutine hangs in. It returns without waiting for anything.
func (n *Node) fail(err error) {
	n.failMu.Lock()
	first := n.failErr == nil
	if first {
		n.failErr = err
	}
	n.failMu.Unlock()
	if !first {
		return
	}
	n.log.Error("the node takes itself out of service", "error", err)
	go func() {
		if n.port != nil {
			n.port.Cut()
		}
		if n.proposer != nil {
			n.proposer.Abandon(&trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the node has failed: " + err.Error()})
		}
		n.cancel() // whoever waits for anything
		close(n.failed)
	}()
}

// Close stops the member. Until the context ends it first stops gracefully: a
// leader hands its leadership over (Resign), then new writes are refused
// (DRAINING), and those that wait or are under way are finished; then it takes a
// snapshot if that is worth it (snapshotter.go). Then everything is closed;
// what was still under way ends with outcome unknown. Close waits until no
// goroutine and no file of the node is left, unless its disk hangs. It returns
// why the stop was not graceful, nil if it was: ErrNoSuccessor only if
// nothing else went wrong. Only the first call counts; later ones wait for it.
func (n *Node) Close(ctx context.Context) error {
	n.failMu.Lock()
	again := n.stopping
	n.stopping = true
	n.failMu.Unlock()
	if again {
		<-n.closed
		return n.closeErr
	}
	defer close(n.closed)

	err := n.failure()
	if err == nil {
		// First leadership, while all is still taken: what waits goes to the next
		// leader, and so does what comes.
		err = n.Resign(ctx)
		n.proposer.Close(&trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the node is stopping"})
		err = graver(err, n.drain(ctx))
		// Nobody else may have been able to lead meanwhile.
		if n.leads() != 0 && len(n.otherVoters()) > 0 {
			err = graver(err, n.handOver(ctx))
		}
	}
	n.closeErr = err
	if n.failure() == nil {
		n.snapshotLast(ctx)
	}

	n.proposer.Abandon(&trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the node has stopped"})
	n.cancel()
	n.raftQuiet.Store(true)
	n.port.Cut() // ends every request under way, raft's too
	shutdown := n.raft.Shutdown()
	stopped := make(chan struct{})
	go func() {
		shutdown.Error()
		close(n.raftStopped)
		n.transport.Close()
		n.port.Close()
		n.spawnMu.Lock()
		n.spawning = false
		n.spawnMu.Unlock()
		n.wg.Wait()
		n.logs.Close(errStopped) // for callers of ReadLog
		n.storage.close()
		close(stopped)
	}()
	hung := time.NewTimer(n.cfg.DiskTimeout + n.cfg.Timing.RPC)
	defer hung.Stop()
	select {
	case <-stopped:
	case <-hung.C:
		n.closeErr = graver(n.closeErr, errors.New("raftnode: the node did not stop; its disk seems to hang"))
	}
	return n.closeErr
}

// graver returns the errors of two steps of a stop as one. ErrNoSuccessor is in it only if there is no other.
func graver(first, then error) error {
	switch {
	case then == nil || first != nil && errors.Is(then, ErrNoSuccessor):
		return first
	case first == nil || errors.Is(first, ErrNoSuccessor):
		return then
	}
	return errors.Join(first, then)
}
