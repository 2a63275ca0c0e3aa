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

	"trivet/raftnode/internal/capacity"
	"trivet/raftnode/internal/diskguard"
	"trivet/raftnode/internal/failover"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/health"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/raftstore"
	"trivet/raftnode/internal/readindex"
	"trivet/raftnode/internal/statecheck"
	"trivet/raftnode/internal/transport"
	"trivet/raftnode/internal/wallclock"
	"trivet/store"
	"trivet/trivetpb"
)

// Node is one member of a cluster. It is safe for concurrent use. Open lists its background
// goroutines, and Close stops all of them.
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
	proposer     *groupcommit.Queue
	beganLeading chan struct{} // one notice for runLevelUpgrades
	confs        *raftconf.Configurations
	bootstrapper *bootstrapper
	changing     chan struct{} // holds a place for each change of the membership that waits
	formed       atomic.Bool
	witness      *witness
	accusations  accusations
	moves        moveProbes
	successor    successorSearch
	duplicates   duplicateClusters
	introduce    introductions
	disksFull    atomic.Bool // a copy of store.Capacity.DiskFull
	health       *health.Judge
	clocks       wallclock.Clocks
	startCommit  atomic.Uint64 // see firstCommit
	level        atomic.Uint64 // a copy of store.Level, read without the store's lock
	impaired     atomic.Bool
	contacts     contacts
	loops        loopWatch

	// The parts own their state and goroutines, and reach the Node only through member (parts.go).
	reads    *readindex.Reader
	failover *failover.Monitor
	states   *statecheck.Checker
	capacity *capacity.Planner
	disk     *diskguard.Guard

	ctx         context.Context // ends when the node stops
	cancel      context.CancelFunc
	raftStopped chan struct{} // closed when raft has ended
	raftRuns    atomic.Bool
	raftQuiet   atomic.Bool

	transferring chan struct{} // taken by the transfer of leadership under way
	snapshotting chan struct{} // taken by a scheduled snapshot or a repair

	reloadMu sync.Mutex // for reloadRaft

	clockWake chan struct{} // has room for one: look at the next deadline again
	// lastStep is the cost of the last step of background work that was applied.
	lastStep atomic.Pointer[stepCost]
	// lastRestore is the last restore that was applied since the start; nil for none.
	lastRestore atomic.Pointer[appliedRestore]

	leaderChange broadcast
	tasks        tasks
	end          ending
}

// errStopped is the end of what was waiting when the node stopped.
var errStopped = errors.New("raftnode: the member has stopped")

// peerAddress finds where a member's peer port is. A member that was let in and
// has not reached that entry yet looks where the others were then.
func (n *Node) peerAddress(id string) (string, error) {
	conf := n.configuration()
	if s, ok := raftconf.ServerOf(conf, id); ok {
		return raftconf.PeerOf(s), nil
	}
	if at := n.storage.peers[id]; at != "" && len(conf.Servers) == 0 {
		return at, nil // let in, or to be one of the first, and no entry yet
	}
	return "", fmt.Errorf("%q is not a member of the cluster", id)
}

// spawn runs f in a goroutine that Close waits for. It returns false, without running f, if the member has stopped.
func (n *Node) spawn(f func()) bool { return n.tasks.spawn(f) }

// Propose replicates commands and returns their results in the same order. The commands are applied
// independently, in any order, and at most once: those without a session or idempotency key use the
// member's own session. A follower forwards them to the leader, and retries across leader changes
// until ctx is done. The caller must validate them with store.CheckCommand.
//
// A command that did not complete has a Problem in its Result: NO_LEADER, DRAINING or TIMEOUT.
// Unknown is set if the command was in flight and may have been or may still be applied. If no
// command was accepted, the error is a *trivetpb.Problem with code OVERLOADED, DRAINING or
// TOO_LARGE.
//
// The caller must not modify the results, and may reuse the commands after Propose returns.
func (n *Node) Propose(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	if err := n.awaitRelease(ctx, Linearizable); err != nil {
		return heldResults(len(commands), err.(*trivetpb.Problem))
	}
	if len(commands) == 1 && commands[0].GetRestoreCommit() != nil {
		return n.proposeRestore(ctx, commands)
	}
	if n.disksFull.Load() {
		return n.proposeOnFullDisks(ctx, commands)
	}
	return n.proposer.Propose(ctx, commands)
}

// Store returns the local state. Call AwaitRead first to ensure that it is fresh.
func (n *Node) Store() *store.Store { return n.store }

// ID returns the member's ID.
func (n *Node) ID() string { return n.cfg.ID }

// Term returns the member's current Raft term.
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// PeerAddr returns the address that the peer port listens on.
func (n *Node) PeerAddr() string { return n.port.Ln.Addr().String() }

// Failed returns a channel that is closed when the member takes itself out of service; Err returns
// the reason. Stale reads still work unless the state has diverged or the Store is Loading. The
// caller must still call Close.
func (n *Node) Failed() <-chan struct{} { return n.end.failed }

// Done returns a channel that is closed when the member has failed or is closed. Its Store no
// longer changes after that.
func (n *Node) Done() <-chan struct{} { return n.ctx.Done() }

// Err returns the reason why the member took itself out of service, or nil.
func (n *Node) Err() error {
	if err := n.end.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// running says whether raft's goroutines are at work: before, an error can be
// returned from Open.
func (n *Node) running() bool { return n.raftRuns.Load() }

// stopped says why the node takes nothing any more, nil if it does. It
// returns an error that is nil, not a nil *Problem.
func (n *Node) stopped() error {
	if err := n.Err(); err != nil {
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the member has failed: " + err.Error()}
	}
	if n.ctx.Err() != nil {
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the member has stopped"}
	}
	return nil
}

// fail takes the node out of service: nobody can reach it and it reaches
// nobody from here on, so that others take over at once, whatever raft's main
// goroutine hangs in. It waits only for the logger, and acts before that.
func (n *Node) fail(err error) {
	if !n.end.failure.CompareAndSwap(nil, &err) {
		return
	}
	logged := make(chan struct{})
	defer close(logged)
	go func() {
		if n.port != nil {
			n.port.Cut()
		}
		if n.proposer != nil {
			n.proposer.Abandon(&trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the member has failed: " + err.Error()})
		}
		n.cancel() // whoever waits for anything
		select {   // the process may exit next
		case <-logged:
		case <-time.After(time.Second):
		}
		close(n.end.failed)
	}()
	n.log.Error("the member is taking itself out of service", "error", err)
}

// Close stops the member. Until ctx is done, it shuts down gracefully: it calls Resign, rejects new
// writes with DRAINING, completes pending writes, and takes a snapshot if that shortens the next
// start. Writes still in flight after that fail with an unknown outcome.
//
// Close waits for all goroutines and files to be released, unless the disk hangs. It returns nil if
// the shutdown was graceful, and ErrNoSuccessor only if nothing else failed. Later calls wait for
// the first and return its result.
func (n *Node) Close(ctx context.Context) error {
	if n.end.stopping.Swap(true) {
		<-n.end.closed
		return n.end.closeErr
	}
	defer close(n.end.closed)

	err := n.Err()
	if err == nil {
		// First leadership, while all is still taken: what waits goes to the next
		// leader, and so does what comes.
		err = n.Resign(ctx)
		n.proposer.Close(&trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the member is stopping"})
		err = joinCloseErrors(err, n.drain(ctx))
		// Nobody else may have been able to lead meanwhile.
		if n.leads() != 0 && len(n.otherVoters()) > 0 {
			err = joinCloseErrors(err, n.handOver(ctx))
		}
	}
	n.end.closeErr = err
	if n.Err() == nil {
		n.snapshotBeforeStop(ctx)
	}

	n.proposer.Abandon(&trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the member has stopped"})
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
		n.tasks.join()
		n.logs.Close(errStopped) // for callers of ReadLog
		n.storage.close()
		close(stopped)
	}()
	hung := time.NewTimer(n.cfg.DiskTimeout + n.cfg.Timing.RPC)
	defer hung.Stop()
	select {
	case <-stopped:
	case <-hung.C:
		n.end.closeErr = joinCloseErrors(n.end.closeErr, errors.New("raftnode: the member did not stop; its disk appears to be unresponsive"))
	}
	return n.end.closeErr
}

// joinCloseErrors returns the errors of two steps of a stop as one. ErrNoSuccessor is in it only if there is no other.
func joinCloseErrors(first, then error) error {
	switch {
	case then == nil || first != nil && errors.Is(then, ErrNoSuccessor):
		return first
	case first == nil || errors.Is(first, ErrNoSuccessor):
		return then
	}
	return errors.Join(first, then)
}
