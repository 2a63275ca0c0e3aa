package capacity

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// Member is what a Planner needs of its member.
type Member interface {
	Configuration() raft.Configuration
	// Resources returns this member's memory and disk report. AskMember returns any member's status, or nil if
	// it does not respond.
	Resources() *trivetpb.Resources
	AskMember(ctx context.Context, id string) *trivetpb.MemberReply
	// State returns the member's Raft state. Leading returns nil unless the member leads and has applied its
	// term-start entry.
	State() raft.RaftState
	Leading() *groupcommit.Leadership
	// ProposeCapacity replicates limits, and waits until they are applied or abandoned.
	ProposeCapacity(lead *groupcommit.Leadership, c store.Capacity) error
	// HandOver transfers leadership to any other voter.
	HandOver(ctx context.Context) error
	// Spawn runs f in a goroutine that the member joins. It returns false if the member has stopped.
	Spawn(f func()) bool
}

// Policy selects how the limits follow the voters.
type Policy struct {
	// Automatic makes the quota follow memory and disk sizes. Inherit does so if the cluster's quota already does.
	Automatic, Inherit bool
	// HistoryBytes limits the history. If it is 0, the limit is derived from the voters' resources.
	HistoryBytes uint64

	// newQuota is set if a term-start entry of this member has changed the configured quota.
	newQuota bool
}

// Config holds a Planner's constants.
type Config struct {
	ID string
	// Policy is nil if the member does not limit the cluster by its resources.
	Policy *Policy
	// QuotaBytes is the configured quota; 0 for none.
	QuotaBytes uint64
	// AskTimeout limits a request for a report, and HandOverTimeout a transfer of leadership.
	AskTimeout, HandOverTimeout time.Duration
	Store                       *store.Store
	Log                         *slog.Logger
}

// Planner applies this package's rules to a running member. It is safe for concurrent use.
type Planner struct {
	ctx      context.Context
	cfg      Config
	member   Member
	shortage atomic.Pointer[string] // why this member has dropped out; see DroppedOut
	newQuota atomic.Bool            // see BeginTerm
	wake     chan struct{}          // makes keepCapacity plan at once; capacity 1

	mu          sync.Mutex
	silentSince map[string]time.Time // when each voter stopped responding; kept only while this member leads
}

// New returns a Planner that works until ctx is done.
func New(ctx context.Context, cfg Config, member Member) *Planner {
	return &Planner{ctx: ctx, cfg: cfg, member: member, wake: make(chan struct{}, 1)}
}

// BeginTerm is called once this member leads, with the settings from before its term-start entry. If that entry has
// created the cluster or changed its quota, the Planner fits the quota to the voters at once. It does not block.
func (p *Planner) BeginTerm(before store.Settings) {
	if before.Level == 0 || before.QuotaBytes != p.cfg.QuotaBytes {
		p.newQuota.Store(true)
		select {
		case p.wake <- struct{}{}:
		default:
		}
	}
}

// policy returns Config.Policy, which must not be nil, with what BeginTerm has learned.
func (p *Planner) policy() Policy {
	policy := *p.cfg.Policy
	policy.newQuota = p.newQuota.Load()
	return policy
}

// Start starts the background goroutines. Raft must be running.
func (p *Planner) Start() {
	p.member.Spawn(p.keepCapacity)
	p.member.Spawn(p.watchShortage)
}

// RestoreRoom asks the voters how much memory and disk space they have for a restore.
func (p *Planner) RestoreRoom(ctx context.Context) RestoreRoom {
	self := voterResources{id: p.cfg.ID, Resources: p.member.Resources()}
	return RestoreRoom{self, p.askVoters(ctx), p.cfg.Store.Stats(), p.cfg.Store.HeapBytes()}
}

// askVoters returns the reports of all voters.
func (p *Planner) askVoters(ctx context.Context) []voterResources {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.AskTimeout)
	defer cancel()
	ids := raftconf.Voters(p.member.Configuration())
	voters := make([]voterResources, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			r := p.member.AskMember(ctx, id)
			voters[i] = voterResources{id, r.GetResources(), r != nil && len(r.NotReady) == 0}
		})
	}
	wg.Wait()
	return voters
}

// keepCapacity replicates changes of the voters' capacity while this member leads. Without a Policy,
// it lifts the limits of earlier leaders, which would otherwise never change.
func (p *Planner) keepCapacity() {
	for {
		select {
		case <-time.After(Interval):
		case <-p.wake:
		case <-p.ctx.Done():
			return
		}
		lead := p.member.Leading()
		if lead == nil {
			p.restarting(nil) // clears silentSince
			continue
		}
		if c := p.Measure(); c != p.cfg.Store.Stats().Settings.Capacity {
			p.cfg.Log.Info("changing the cluster's limits", "quota_bytes", sizing.Least(p.cfg.QuotaBytes, c.QuotaBytes), "limited_by", c.LimitedBy,
				"history_bytes", c.HistoryBytes, "disk_full", c.DiskFull)
			if err := p.member.ProposeCapacity(lead, c); err != nil {
				p.cfg.Log.Error("cannot change the cluster's limits", "error", err)
			}
		}
	}
}

// Measure asks the voters for their resources, and returns the limits derived from them. Without a Policy it
// returns no limits.
func (p *Planner) Measure() store.Capacity {
	if p.cfg.Policy == nil {
		return store.Capacity{}
	}
	voters, plan := p.askVoters(p.ctx), planCapacity
	if p.restarting(voters) {
		plan = planDuringRestart
	}
	return plan(p.policy(), p.cfg.Store.Stats(), voters)
}

// RestartGrace is how long an unresponsive voter is expected to return. After that, the history shrinks to fit
// the remaining voters.
const RestartGrace = time.Minute

// restarting records which voters did not respond, and reports whether any of them stopped responding less than
// RestartGrace ago.
func (p *Planner) restarting(voters []voterResources) (found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	silent := map[string]time.Time{}
	for _, v := range voters {
		if v.Resources == nil {
			silent[v.id] = cmp.Or(p.silentSince[v.id], time.Now())
			found = found || time.Since(silent[v.id]) < RestartGrace
		}
	}
	p.silentSince = silent
	return found
}

// DroppedOut returns why this member cannot hold the data; "" if it has not dropped out.
func (p *Planner) DroppedOut() string {
	if why := p.shortage.Load(); why != nil {
		return *why
	}
	return ""
}

// watchShortage periodically decides whether this member must drop out (shortage.go), and if so transfers
// leadership. It runs until the member stops, or returns at once if there is no Policy.
func (p *Planner) watchShortage() {
	if p.cfg.Policy == nil {
		return
	}
	for margin := dropOutMargin; ; {
		select {
		case <-time.After(Interval):
		case <-p.ctx.Done():
			return
		}
		now := p.cfg.Store.Stats()
		was, why := p.DroppedOut(), shortage(&now, p.member.Resources(), margin, func() []voterResources { return p.askVoters(p.ctx) })
		p.shortage.Store(&why)
		switch {
		case was == "" && why != "":
			margin = 0
			p.cfg.Log.Warn("this member cannot hold the data and is not ready; free some of its disk, give it more memory or disk space, or delete keys", "why", why)
		case was != "" && why == "":
			margin = dropOutMargin
			p.cfg.Log.Info("this member serves again: it can hold the data, or the quorum needs it")
		}
		if why != "" && p.member.State() == raft.Leader {
			ctx, cancel := context.WithTimeout(p.ctx, p.cfg.HandOverTimeout)
			if err := p.member.HandOver(ctx); err != nil {
				p.cfg.Log.Warn("cannot give up leadership; will retry", "error", err)
			}
			cancel()
		}
	}
}

// CheckPromotion refuses to make a voter of a member that cannot hold the data. Such a voter would add no fault
// tolerance, or would lower the quota below the live data.
func (p *Planner) CheckPromotion(ctx context.Context, id string) error {
	if p.cfg.Policy == nil {
		return nil
	}
	ask, cancel := context.WithTimeout(ctx, p.cfg.AskTimeout)
	defer cancel()
	member := voterResources{id: id, Resources: p.member.AskMember(ask, id).GetResources()}
	now, voters := p.cfg.Store.Stats(), p.askVoters(ctx)
	if why := shortage(&now, member.Resources, dropOutMargin, func() []voterResources { return voters }); why != "" {
		return fmt.Errorf("member %s remains a replica: %s", id, why)
	}
	before, after := plannedQuota(p.policy(), now, voters), plannedQuota(p.policy(), now, append(voters, member))
	if after != 0 && withHysteresis(before, after) < sizing.Least(before, max(now.Bytes, 1)) {
		return fmt.Errorf("member %s remains a replica: its memory or disk would lower the quota to %d MiB, and the cluster holds %d MiB", id, after>>20, ceilMiB(now.Bytes))
	}
	return nil
}
