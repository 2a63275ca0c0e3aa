package failover

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/health"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/transport"
)

// Member is what a Monitor needs of its member.
type Member interface {
	CurrentTerm() uint64
	State() raft.RaftState
	LeaderID() string
	// LastContact and RaftStats are raft's LastContact and Stats.
	LastContact() time.Time
	RaftStats() map[string]string
	Configuration() raft.Configuration
	// ResetElectionTimeout restores the configured election timeout, which slow votes may have raised.
	ResetElectionTimeout()
	// Forming reports whether the member has yet to bootstrap, and Leaving whether it is about to stop or is stuck.
	Forming() bool
	Leaving() bool
	// Changes returns a channel that is closed when the leader changes or Changed is called. AwaitChange waits
	// briefly for it.
	Changes() <-chan struct{}
	Changed()
	AwaitChange(ctx context.Context, changes <-chan struct{})
	// Spawn runs f in a goroutine that the member joins. It returns false if the member has stopped.
	Spawn(f func()) bool
}

// Config holds a Monitor's constants. All fields are required.
type Config struct {
	ID             string
	Heartbeat, RPC time.Duration
	Port           *peer.Port
	Peers          *peer.Clients
	Transport      *transport.Transport
	Health         *health.Judge
	Log            *slog.Logger
}

// Monitor watches the other members. It is safe for concurrent use.
type Monitor struct {
	ctx     context.Context
	cfg     Config
	member  Member
	started time.Time

	liveness   *liveness
	silence    silence
	leaderLink leaderLink
	probes     leaderProbes
	// concededUntil is the time, as a duration since started, until which this voter leaves the campaign to a
	// better-ranked voter.
	concededUntil atomic.Int64
	replacements  atomic.Uint64
}

// New returns a Monitor that works until ctx is done.
func New(ctx context.Context, cfg Config, member Member) *Monitor {
	return &Monitor{
		ctx: ctx, cfg: cfg, member: member, started: time.Now(),
		liveness:   newLiveness(cfg.Port, cfg.Heartbeat),
		leaderLink: leaderLink{suspected: make(chan struct{}, 1)},
	}
}

// Start starts the background goroutines. Raft must be running.
func (f *Monitor) Start() {
	for _, loop := range []func(){f.keepLiveness, f.keepSpares, f.replaceDeadLeader, f.testLeaderLink} {
		f.member.Spawn(loop)
	}
}

// Seen must be called when a member connects to this one.
func (f *Monitor) Seen(id string) { f.liveness.seen(id) }

// Connected reports whether the idle connection to a member is open.
func (f *Monitor) Connected(id string) bool { return f.liveness.isConnected(id) }

// Dead reports whether a member has refused a connection within the last heartbeat timeout.
func (f *Monitor) Dead(id string) bool { return f.liveness.dead(id) }

// RefusedSince reports whether a member has refused a connection after t, even if it has restarted since.
func (f *Monitor) RefusedSince(id string, t time.Time) bool { return f.liveness.refusedSince(id, t) }

// SuspectLink requests a test of the link to the leader, for example after a request was lost.
func (f *Monitor) SuspectLink() { f.leaderLink.suspect() }

// Replacements returns the number of elections that the Monitor has started to replace a dead or silent leader.
func (f *Monitor) Replacements() uint64 { return f.replacements.Load() }

func (f *Monitor) votes() bool { return raftconf.IsVoter(f.member.Configuration(), f.cfg.ID) }

func (f *Monitor) otherVoters() []string {
	return raftconf.OtherVoters(f.member.Configuration(), f.cfg.ID)
}
