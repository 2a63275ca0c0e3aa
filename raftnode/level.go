package raftnode

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/readindex"
	"trivet/store"
)

// Feature levels
//
// The cluster's feature level determines what its state machine may do (store/apply_level.go). Each member reports
// the level that it supports (MemberReply). While the leader supports a higher level than the cluster has, it
// polls all members, including replicas: when it takes office, and then every second. Once all report a level
// above the cluster's, it replicates the lowest reported level in a Marker's settings.
//
// A member that does not respond blocks the upgrade, because it may restart with any version. An older version
// that joins later, or is rolled back to, stops when it reaches that Marker or a snapshot of that level
// (fsm.apply, fsm.Restore). It then no longer votes, so rolling back a majority leaves the cluster without a
// leader, but loses no data.
//
// A member with Config.HoldLevel reports that level instead, so a leader of any version respects the hold. Only
// FinalizeUpgrade overrides it.
//
// Neither holds nor absent members keep the level below store.MinLevel: every term-start entry sets at least that
// level, so a leader never serves at a lower one. A follower can still see a lower level, while it replays an old
// log or follows a leader of the previous release. It then replicates and votes, but is not ready.

const (
	levelEvery = time.Second
	// finalizeTimeout is how long FinalizeUpgrade waits for a member's response. It is generous because each
	// member is asked only once, and a busy member must not be mistaken for a dead one.
	finalizeTimeout = 3 * time.Second
)

// runLevelUpgrades raises the feature level whenever this member leads and all members allow it. It runs until
// the member stops.
func (n *Node) runLevelUpgrades() {
	n.warnOfLowHold()
	tick := time.NewTicker(levelEvery)
	defer tick.Stop()
	said := ""
	for {
		if lead := n.proposer.Leading(); lead != nil && n.store.Level() < n.store.KnownLevel() {
			level, why := n.commonLevel(n.ctx, memberTimeout, false)
			switch now := n.store.Level(); {
			case level > now:
				if err := n.raiseLevel(lead, level); err != nil {
					n.log.Error("cannot raise the feature level", "error", err)
				} else if n.store.Level() >= level {
					n.log.Info("the cluster has a new level, which all members support", "cluster_level", level, "before", now)
				}
			case why != said:
				said = why
				n.log.Info("the cluster keeps its level until all members support a newer one", "cluster_level", now, "why", why)
			}
		}
		select {
		case <-tick.C:
		case <-n.beganLeading: // a new cluster should not wait for the ticker
		case <-n.ctx.Done():
			return
		}
	}
}

// commonLevel returns the highest level that all members support and, if a member limits that level, a message
// that names it. The level is 0 if any member does not respond. It respects each member's Config.HoldLevel
// unless ignoreHolds is set.
func (n *Node) commonLevel(ctx context.Context, timeout time.Duration, ignoreHolds bool) (level uint64, why string) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	servers := n.configuration().Servers
	replies := make([]*trivetpb.MemberReply, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		wg.Go(func() { replies[i] = n.askMember(ctx, string(s.ID)) })
	}
	wg.Wait()
	level = n.store.KnownLevel()
	for i, r := range replies { // in a fixed order, because runLevelUpgrades logs each new reason
		id := servers[i].ID
		if r == nil {
			return 0, fmt.Sprintf("member %s is not responding", id)
		}
		if r.SupportedLevel < level {
			level, why = r.SupportedLevel, fmt.Sprintf("member %s (version %.100s) supports level %d", id, r.Version, r.SupportedLevel)
		}
		if r.Level < level && !ignoreHolds {
			level, why = r.Level, fmt.Sprintf("member %s holds level %d until trivet cluster finalize", id, r.Level)
		}
	}
	return level, why
}

// supportedLevel returns the highest level that this member supports.
func (c *Config) supportedLevel() uint64 { return cmp.Or(c.knownLevel, store.Level) }

// automaticLevel returns the highest level that this member accepts without FinalizeUpgrade.
func (n *Node) automaticLevel() uint64 {
	if n.cfg.HoldLevel == 0 {
		return n.store.KnownLevel()
	}
	return min(max(n.cfg.HoldLevel, n.termStartLevel()), n.store.KnownLevel())
}

// termStartLevel returns the level that this member's term-start entries set, unless the state's is higher.
func (n *Node) termStartLevel() uint64 { return cmp.Or(n.cfg.firstLevel, store.MinLevel) }

// warnOfLowHold logs that Config.HoldLevel cannot be honored, if that is so.
func (n *Node) warnOfLowHold() {
	if hold := n.cfg.HoldLevel; hold != 0 && hold < n.termStartLevel() {
		n.log.Warn("the hold is below the lowest feature level of this version, so this member holds that level instead: unset the hold, or set it to that level",
			"hold_level", hold, "lowest_level", n.termStartLevel())
	}
}

// logTermStartRaise logs that this member's term-start entry has raised the level of an existing cluster, if it
// has. before is the level before that entry, which is 0 in a new cluster.
func (n *Node) logTermStartRaise(before uint64) {
	if now := n.store.Level(); before != 0 && before < now {
		n.log.Warn("raised the cluster's feature level to the lowest of this version, regardless of holds; this cannot be undone",
			"cluster_level", now, "before", before)
	}
}

// FinalizeUpgrade raises the cluster's feature level to the highest that this member supports, regardless of
// any member's Config.HoldLevel. It is idempotent, and cannot be undone. It returns the errors of AwaitRead and
// AddMember; MEMBER_CONFLICT means that a member is down or runs an older version.
func (n *Node) FinalizeUpgrade(ctx context.Context) error {
	if _, err := n.AwaitRead(ctx, ReadOptions{}); err != nil || n.store.Level() >= n.store.KnownLevel() {
		return err
	}
	if p := n.checkUpgraded(ctx); p != nil { // the leader checks only for its own highest level, which may be lower
		return p
	}
	_, err := n.changeMembers(ctx, &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_FINALIZE})
	return err
}

// checkUpgraded returns a problem unless all members respond and support this member's highest feature level.
func (n *Node) checkUpgraded(ctx context.Context) *trivetpb.Problem {
	if level, why := n.commonLevel(ctx, finalizeTimeout, true); level < n.store.KnownLevel() {
		return conflict("cannot raise the feature level to %d: %s; upgrade, start or remove it", n.store.KnownLevel(), why)
	}
	return nil
}

// finalizeAsLeader is the leader's part of FinalizeUpgrade.
func (n *Node) finalizeAsLeader(ctx context.Context) *trivetpb.Problem {
	lead, level := n.proposer.Leading(), n.store.KnownLevel()
	switch {
	case n.store.Level() >= level:
		return nil
	case lead == nil:
		return &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: readindex.ErrNotLeading.Error()}
	}
	if p := n.checkUpgraded(ctx); p != nil {
		return p
	}
	if err := n.raiseLevel(lead, level); err != nil {
		return &trivetpb.Problem{Code: trivetpb.Code_INTERNAL, Detail: err.Error()}
	}
	if n.store.Level() < level {
		return &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Unknown: true, Detail: "the leader was lost while the change was in flight"}
	}
	n.log.Info("the upgrade was finalized", "cluster_level", level)
	return nil
}

// raiseLevel replicates the level with this leader's settings, and waits until the entry is applied or
// abandoned.
func (n *Node) raiseLevel(lead *groupcommit.Leadership, level uint64) error {
	settings := n.cfg.settings()
	settings.Level = level
	settings.Capacity = n.capacity.Measure().Proto()
	return n.proposeSettings(lead, settings)
}

// proposeSettings replicates settings, and waits until they are applied or abandoned.
func (n *Node) proposeSettings(lead *groupcommit.Leadership, settings *trivetpb.Settings) error {
	command, err := (&trivetpb.Command{Command: &trivetpb.Command_Marker{
		Marker: n.marker(lead.Term, settings),
	}}).MarshalVT()
	if err != nil {
		return err
	}
	n.awaitProposed(n.proposer.ProposeIn(lead, command))
	return nil
}
