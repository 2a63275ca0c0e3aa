package raftnode

import (
	"cmp"
	"context"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/capacity"
	"trivet/raftnode/internal/diskguard"
	"trivet/raftnode/internal/failover"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/readindex"
	"trivet/raftnode/internal/statecheck"
	"trivet/store"
)

// openParts creates the parts that raft and the log call back into. The parts do not use raft until they are
// started.
func (n *Node) openParts() {
	cfg, timing, self := n.cfg, n.cfg.Timing, member{n}
	n.reads = readindex.New(n.ctx, readindex.Config{
		ID: cfg.ID, Heartbeat: timing.Heartbeat, Election: timing.Election, Store: n.store, Peers: n.peers, Transport: n.transport,
	}, self)
	n.failover = failover.New(n.ctx, failover.Config{
		ID: cfg.ID, Heartbeat: timing.Heartbeat, RPC: timing.RPC, Port: n.port, Peers: n.peers, Transport: n.transport, Health: n.health, Log: n.log,
	}, self)
	n.states = statecheck.New(n.ctx, statecheck.Config{ID: cfg.ID, Peers: n.peers, Log: n.log}, self)
	n.disk = diskguard.New(n.ctx, diskguard.Config{
		Managed: cfg.Sizing != nil, MemoryBytes: n.memoryLimit(), LogBytes: cfg.SnapshotBytes, Timeout: cfg.DiskTimeout,
		Dir: cfg.DataDir, Space: cfg.space, WAL: n.storage.WAL, SnapshotDir: n.storage.SnapshotDir, Store: n.store, Log: n.log,
	}, self)

	var policy *capacity.Policy
	if s := cfg.Sizing; s != nil {
		// A member has an origin only if it bootstrapped the cluster under a release with automatic quotas, so
		// this excludes upgraded clusters.
		automatic := s.Quota == QuotaAutomatic || s.Quota == QuotaDefault && n.storage.Origin != ""
		policy = &capacity.Policy{Automatic: automatic, Inherit: s.Quota == QuotaDefault, HistoryBytes: s.HistoryBytes}
	}
	n.capacity = capacity.New(n.ctx, capacity.Config{
		ID: cfg.ID, Policy: policy, QuotaBytes: cfg.Quota, AskTimeout: memberTimeout, HandOverTimeout: 4 * timing.Election, Store: n.store, Log: n.log,
	}, self)
}

// member adapts a Node to the parts' Member interfaces, which document the methods. It is a separate type so
// that these methods do not become part of Node's API.
type member struct{ n *Node }

func (m member) CurrentTerm() uint64               { return m.n.raft.CurrentTerm() }
func (m member) CommitIndex() uint64               { return m.n.raft.CommitIndex() }
func (m member) LastIndex() uint64                 { return m.n.raft.LastIndex() }
func (m member) State() raft.RaftState             { return m.n.raft.State() }
func (m member) LastContact() time.Time            { return m.n.raft.LastContact() }
func (m member) RaftStats() map[string]string      { return m.n.raft.Stats() }
func (m member) LeaderID() string                  { return m.n.leaderID() }
func (m member) Configuration() raft.Configuration { return m.n.configuration() }
func (m member) Leading() *groupcommit.Leadership  { return m.n.proposer.Leading() }
func (m member) AppliedIndex() uint64              { return m.n.store.Index() }
func (m member) WallTime() store.WallTime          { return m.n.WallTime() }
func (m member) Resources() *trivetpb.Resources    { return m.n.resources() }

func (m member) Spawn(f func()) bool      { return m.n.spawn(f) }
func (m member) Stopped() error           { return m.n.stopped() }
func (m member) Forming() bool            { return m.n.forming() }
func (m member) Leaving() bool            { return m.n.leaving() || m.n.loops.stuck.Load() }
func (m member) Changes() <-chan struct{} { return m.n.changes() }
func (m member) Changed()                 { m.n.changed() }
func (m member) Spoke(id string)          { m.n.contacts.spoke(id) }

func (m member) AwaitChange(ctx context.Context, changes <-chan struct{}) {
	m.n.awaitChange(ctx, changes)
}

func (m member) AwaitApplied(ctx context.Context, index uint64) error {
	return m.n.reads.AwaitIndex(ctx, index)
}

func (m member) AskMember(ctx context.Context, id string) *trivetpb.MemberReply {
	return m.n.askMember(ctx, id)
}

func (m member) ProbedLeader(term uint64, err error) { m.n.failover.ProbedLeader(term, err) }

func (m member) HandOver(ctx context.Context) error { return m.n.transferLeadership(ctx, "") }

func (m member) TakeSnapshot() error { return m.n.takeSnapshot() }

func (m member) Snapshots() diskguard.Snapshots {
	s := m.n.snaps
	return diskguard.Snapshots{LatestBytes: uint64(s.Bytes()), PartialBytes: uint64(s.PartialBytes()), Writing: m.n.WritesSnapshot()}
}

func (m member) ResetElectionTimeout() {
	_ = m.n.reloadRaft(func(rc *raft.ReloadableConfig) {
		rc.ElectionTimeout = max(m.n.cfg.Timing.Election, rc.HeartbeatTimeout)
	}) // cannot fail: Open has validated the timing
}

func (m member) ProposeCapacity(lead *groupcommit.Leadership, c store.Capacity) error {
	settings := m.n.cfg.settings()
	settings.Capacity = cmp.Or(c.Proto(), &trivetpb.Capacity{}) // an empty Capacity lifts the limits; nil would keep them
	return m.n.proposeSettings(lead, settings)
}

func (m member) DisksFull() bool { return m.n.disksFull.Load() }

func (m member) Propose(ctx context.Context, c *trivetpb.Command) {
	_, _ = m.n.Propose(ctx, []*trivetpb.Command{c})
}

func (m member) Diverge(err error) {
	m.n.counters.diverged.Store(true) // set before failing, so that no read is served in between
	m.n.fail(err)
}
