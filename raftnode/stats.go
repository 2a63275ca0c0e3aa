package raftnode

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/raftstore"
	"trivet/raftnode/internal/wal"
)

// Stats holds a member's metrics. Counters start at zero when the member starts; other fields are
// current values.
type Stats struct {
	Term                                 uint64
	Leading, HasLeader                   bool
	CommitIndex, AppliedIndex, LastIndex uint64
	// Leader is the leader's ID; empty if unknown. HandedOver reports that this member leads because of a transfer.
	Leader     string
	HandedOver bool
	// LeaderChanges counts the leader changes observed. Elections counts the elections this member
	// started, Replacements those started because a quorum found the leader down or unresponsive, and
	// Wins those it won.
	LeaderChanges, Elections, Replacements, Wins uint64
	// Failed reports that the member took itself out of service, and Diverged that a state hash
	// mismatch was the cause.
	Failed, Diverged bool
	// SplitBrain reports whether Status.Twins lists any cluster.
	SplitBrain bool
	// Slow is why the member is much slower than a quorum: "cpu", "disk", "network", "lag" or "link"; empty if it is not.
	Slow string

	// Voters is the number of voters in the member's latest configuration.
	Voters int
	// LeaderRoundTrip is the latest round-trip time to the leader, measured every second; 0 on the
	// leader or if unknown.
	LeaderRoundTrip time.Duration
	// DiskFree and DiskSize are the available and total bytes of the data directory's file system; 0 if
	// unknown.
	DiskFree, DiskSize uint64
	// MemoryLimit is Sizing.MemoryBytes.
	MemoryLimit uint64

	// Peers holds the other members' latest reports, sorted by ID. It is set only on the leader.
	Peers []PeerStats

	// ProposalsCommitted counts the local callers' commands that were applied, whatever their result.
	// ProposalsFailed counts those that got no result, by reason.
	ProposalsCommitted uint64
	ProposalsFailed    map[ProposalFailure]uint64
	// Pending and PendingBytes are the number and size of queued and in-flight commands, including
	// forwarded ones.
	Pending, PendingBytes int64
	// Forwards counts the batches forwarded to the leader, and Forwarded the commands in them. Received counts
	// the commands that other members forwarded to this one. Retried counts the commands, local or received,
	// that were requeued for another attempt.
	Forwards, Forwarded, Received, Retried uint64
	// EntryCommands and EntryBytes describe the log entries that this member proposed as leader.
	EntryCommands, EntryBytes Histogram

	// AppendSeconds is the latency of log writes, including fsync. AppendedEntries and AppendedBytes
	// are the totals written.
	AppendSeconds                  Histogram
	AppendedEntries, AppendedBytes uint64
	// LogDirect reports whether the log is written with io_uring instead of blocking system calls.
	LogDirect bool
	// ApplySeconds is the time taken to apply each command entry.
	ApplySeconds    Histogram
	AppliedCommands uint64

	// SnapshotSeconds is the time taken by each snapshot, and SnapshotFailures counts those that could not be written or read.
	// SnapshotsRestored counts snapshots loaded at startup or from the leader. SnapshotBytes is the
	// size of the latest snapshot, or 0.
	SnapshotSeconds                     Histogram
	SnapshotFailures, SnapshotsRestored uint64
	// SnapshotUnloadable is set when a new snapshot fails verification, and cleared when a later one succeeds.
	SnapshotUnloadable bool
	SnapshotBytes      int64
	// SnapshotCopiedBytes counts unchanged bytes that snapshots copied from their predecessors.
	SnapshotCopiedBytes uint64
	// BytesSinceSnapshot estimates the cost of a restart's replay: the bytes of log applied since the latest
	// snapshot, plus the work of expensive commands (store.Store.Work).
	BytesSinceSnapshot int64

	// Confirmations and ConfirmationsFailed count the leader's read-index rounds. Asks and AsksFailed
	// count a follower's read-index requests. ConfirmedByAsker counts the requests that the leader
	// served without a round.
	Confirmations, ConfirmationsFailed, Asks, AsksFailed, ConfirmedByAsker uint64
	// Reads counts AwaitRead calls by the consistency served, and ReadsFailed by error code.
	Reads       map[Consistency]uint64
	ReadsFailed map[trivetpb.Code]uint64
	// BoundedStaleness is the age of the state, in seconds, at bounded reads that needed no confirmation.
	BoundedStaleness Histogram
	// Staleness is an upper bound on the age of the state, valid only if Proven is set.
	Staleness time.Duration
	Proven    bool

	// HashComparisons counts the comparisons of this member's state hash with another member's, and
	// HashMismatches those that differed.
	HashComparisons, HashMismatches uint64
}

// PeerStats is a member's latest report to the leader. A member that has not reported to this leader counts as
// having applied nothing, with its last contact at the start of the leadership.
type PeerStats struct {
	ID           string
	AppliedIndex uint64
	// Lag is the number of committed entries that the member had not applied at the time of the report.
	Lag         uint64
	LastContact time.Duration // time since the report
}

// ProposalFailure is the reason why a local caller's command got no result.
type ProposalFailure uint8

// Reasons for a failed proposal. Only with FailedUnknown may the command have been applied.
const (
	// The command was refused as OVERLOADED, for example because a queue, a table in the state machine or the
	// members' disks were full.
	FailedOverloaded ProposalFailure = iota
	FailedNoLeader
	FailedTimeout
	FailedDraining // the member is stopping or has failed
	FailedUnknown
)

func (f ProposalFailure) String() string {
	return [...]string{"overloaded", "no_leader", "timeout", "draining", "unknown"}[f]
}

// counters holds the member's metrics. It is safe for concurrent use.
type counters struct {
	leaderChanges, elections, wins       atomic.Uint64
	appends, applies, snapshots, bounded histogram
	entryCommands, entryBytes            histogram
	appendedEntries, appendedBytes       atomic.Uint64
	appliedCommands                      atomic.Uint64
	snapshotFailures, snapshotsRestored  atomic.Uint64
	snapshotCopied                       atomic.Uint64
	reads                                [Stale + 1]atomic.Uint64
	peerReads                            atomic.Uint64 // read-index and confirmation requests served for other members
	refused                              atomic.Uint64 // commands refused because the disks were full
	handedTerm                           atomic.Uint64 // the latest term in which a leader asked this member to take over
	diverged                             atomic.Bool

	mu          sync.Mutex
	leader      string // the last known leader
	readsFailed map[trivetpb.Code]uint64
}

func newCounters() *counters {
	return &counters{
		appends: newDurations(), applies: newDurations(), snapshots: newDurations(), bounded: newDurations(),
		entryCommands: newHistogram(1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024),
		entryBytes:    newHistogram(256, 1<<10, 4<<10, 16<<10, 64<<10, 256<<10, 1<<20, 4<<20, 16<<20),
		readsFailed:   map[trivetpb.Code]uint64{},
	}
}

// observed counts the leader changes and elections in a raft observation.
func (c *counters) observed(data any) {
	switch d := data.(type) {
	case raft.LeaderObservation:
		c.mu.Lock()
		defer c.mu.Unlock()
		if id := string(d.LeaderID); id != "" && id != c.leader {
			if c.leader != "" {
				c.leaderChanges.Add(1)
			}
			c.leader = id
		}
	case raft.RaftState:
		switch d {
		case raft.Candidate:
			c.elections.Add(1)
		case raft.Leader:
			c.wins.Add(1)
		}
	}
}

// appended counts a successful log write.
func (c *counters) appended(start time.Time, logs []*raft.Log) {
	c.appends.took(start)
	c.appendedEntries.Add(uint64(len(logs)))
	c.appendedBytes.Add(uint64(raftstore.Bytes(logs)))
}

// read counts the outcome of an AwaitRead.
func (c *counters) read(p Proof, err error) {
	if err != nil {
		code := trivetpb.Code_INTERNAL
		if problem, ok := err.(*trivetpb.Problem); ok {
			code = problem.Code
		}
		c.mu.Lock()
		c.readsFailed[code]++
		c.mu.Unlock()
		return
	}
	c.reads[p.Consistency].Add(1)
	if p.Consistency == Bounded {
		c.bounded.observe(uint64(max(0, p.Staleness)))
	}
}

// LogDirect returns Stats.LogDirect.
func (n *Node) LogDirect() bool {
	log, ok := n.logs.Inner.(*wal.Log)
	return ok && log.Direct()
}

// WritesSnapshot reports whether a snapshot is being written or received. It does not block.
func (n *Node) WritesSnapshot() bool { return n.snaps.Writing() }

// Stats returns the member's metrics. It is cheap to call.
func (n *Node) Stats() Stats {
	c, q, reads := n.counters, n.proposer, n.reads.Stats()
	s := Stats{
		Term: n.raft.CurrentTerm(), CommitIndex: n.raft.CommitIndex(), AppliedIndex: n.store.Index(), LastIndex: n.raft.LastIndex(),
		Leader:        n.leaderID(),
		LeaderChanges: c.leaderChanges.Load(), Elections: c.elections.Load(), Replacements: n.failover.Replacements(), Wins: c.wins.Load(),
		Failed: n.Err() != nil, Diverged: c.diverged.Load(), SplitBrain: n.describeDuplicates() != "", Slow: n.health.Fault().CauseName(),
		EntryCommands: c.entryCommands.read(1), EntryBytes: c.entryBytes.read(1),
		AppendSeconds: c.appends.seconds(), AppendedEntries: c.appendedEntries.Load(), AppendedBytes: c.appendedBytes.Load(),
		ApplySeconds: c.applies.seconds(), AppliedCommands: c.appliedCommands.Load(),
		SnapshotSeconds: c.snapshots.seconds(), SnapshotFailures: c.snapshotFailures.Load(), SnapshotUnloadable: n.disk.Unloadable(),
		SnapshotsRestored: c.snapshotsRestored.Load(), SnapshotBytes: n.snaps.Bytes(), SnapshotCopiedBytes: c.snapshotCopied.Load(),
		Confirmations: reads.Confirms.Done, ConfirmationsFailed: reads.Confirms.Failed,
		Asks: reads.Asks.Done, AsksFailed: reads.Asks.Failed,
		ConfirmedByAsker: reads.ConfirmedByAsker,
		Reads:            map[Consistency]uint64{}, ReadsFailed: map[trivetpb.Code]uint64{},
		BoundedStaleness: c.bounded.seconds(),
		ProposalsFailed:  map[ProposalFailure]uint64{},
	}
	s.HasLeader = s.Leader != ""
	s.LogDirect = n.LogDirect()
	for i := range c.reads {
		s.Reads[Consistency(i)] = c.reads[i].Load()
	}
	c.mu.Lock()
	maps.Copy(s.ReadsFailed, c.readsFailed)
	c.mu.Unlock()
	s.HashComparisons, s.HashMismatches = n.states.Counts()
	if asOf := n.reads.ProvenAsOf(); !asOf.IsZero() {
		s.Staleness, s.Proven = time.Since(asOf), true
	}
	for _, server := range n.configuration().Servers {
		if server.Suffrage == raft.Voter {
			s.Voters++
		}
	}
	s.BytesSinceSnapshot = n.disk.Behind()
	s.DiskFree, s.DiskSize = n.cfg.space()
	s.MemoryLimit = n.memoryLimit()

	lead, st := q.Counted()
	s.Pending, s.PendingBytes = st.Pending, st.PendingBytes
	if s.Leading = lead != nil; s.Leading {
		s.Peers, s.HandedOver = n.peerStats(lead), s.Term == c.handedTerm.Load()
	} else {
		s.LeaderRoundTrip = n.states.RoundTrip()
	}
	s.ProposalsCommitted = st.Committed
	var failed [FailedUnknown + 1]uint64 = st.Failed // fails to compile if the two lists of reasons differ in length
	failed[FailedOverloaded] += c.refused.Load()
	for f, count := range failed {
		s.ProposalsFailed[ProposalFailure(f)] = count
	}
	s.Forwards, s.Forwarded, s.Received, s.Retried = st.Forwards, st.Forwarded, st.Received, st.Retried
	return s
}

// peerStats returns what the other members have reported since this member became leader.
func (n *Node) peerStats(lead *groupcommit.Leadership) []PeerStats {
	commit := n.raft.CommitIndex()
	var all []PeerStats
	for _, s := range n.configuration().Servers {
		id := string(s.ID)
		if id == n.cfg.ID {
			continue
		}
		p := PeerStats{ID: id, Lag: commit, LastContact: time.Since(lead.Since)}
		if r := n.states.ReportOf(id); r.At.After(lead.Since) {
			p.AppliedIndex, p.Lag, p.LastContact = r.Applied, r.Lag, time.Since(r.At)
		}
		all = append(all, p)
	}
	return all
}
