package statecheck

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/peer"
)

// Member is what a Checker needs of its member.
type Member interface {
	CurrentTerm() uint64
	CommitIndex() uint64
	AppliedIndex() uint64
	LeaderID() string
	Configuration() raft.Configuration
	AwaitApplied(ctx context.Context, index uint64) error
	// ProbedLeader is called with the outcome of each periodic request to the leader, or with an error if no
	// leader is known. Spoke is called for the leader when it responds to such a request, and for a follower
	// that sends one.
	ProbedLeader(term uint64, err error)
	Spoke(id string)
	// Diverge takes the member out of service.
	Diverge(err error)
	// Spawn runs f in a goroutine that the member joins. It returns false if the member has stopped.
	Spawn(f func()) bool
}

// Config holds a Checker's constants. All fields are required.
type Config struct {
	ID    string
	Peers *peer.Clients
	Log   *slog.Logger
}

// Checker compares one member's state with the others'. It is safe for concurrent use.
type Checker struct {
	ctx    context.Context
	cfg    Config
	member Member

	ring                    hashRing
	judging                 atomic.Bool  // set while judge is resolving a mismatch
	roundTrip               atomic.Int64 // duration of the latest successful request to the leader, in nanoseconds
	comparisons, mismatches atomic.Uint64

	mu      sync.Mutex
	reports map[string]Report // by member ID
}

// Report is what a follower last told this member.
type Report struct {
	At      time.Time
	Applied uint64
	Lag     uint64 // entries by which Applied trailed this member's commit index at that time
}

// New returns a Checker that works until ctx is done.
func New(ctx context.Context, cfg Config, member Member) *Checker {
	return &Checker{ctx: ctx, cfg: cfg, member: member, reports: map[string]Report{}}
}

// Start starts the comparisons. Raft must be running.
func (ck *Checker) Start() { ck.member.Spawn(ck.compareStates) }

// Record must be called with the state hash after an entry is applied or a snapshot is restored, before
// AwaitApplied returns for that index.
func (ck *Checker) Record(index, hash uint64) { ck.ring.record(index, hash) }

// ReportOf returns a member's latest report, or the zero value.
func (ck *Checker) ReportOf(id string) Report {
	ck.mu.Lock()
	defer ck.mu.Unlock()
	return ck.reports[id]
}

// Counts returns the number of comparisons, and of those that differed.
func (ck *Checker) Counts() (comparisons, mismatches uint64) {
	return ck.comparisons.Load(), ck.mismatches.Load()
}

// RoundTrip returns the duration of the latest successful request to the leader, or 0.
func (ck *Checker) RoundTrip() time.Duration { return time.Duration(ck.roundTrip.Load()) }
