package raftnode

import (
	"fmt"
	"strings"

	"trivet/raftnode/internal/health"
	"trivet/store"
)

// defaultMaxLag is how many committed entries a ready member may have left to apply, if the caller of Ready
// sets no limit.
const defaultMaxLag = 1000

// Ready returns the reasons why the member cannot serve requests, or nil if it can. Among other conditions, a
// ready member knows a leader and can reach it, lags by at most maxLag committed entries (1,000 if maxLag is
// 0), is not much slower than a healthy quorum, is not receiving or loading a snapshot, and is not stopping.
// A leader is not ready while its entries reach no quorum, nor just after it has stepped down for that reason.
// Unless maxLag exceeds 1,000, a ready member has also applied all that was committed at its start, and
// applies entries about as soon as a quorum does. Without a leader, the reasons include rejections by peers.
//
// A member that joins as a voter is not ready until it votes, because a rollout would otherwise stop another voter too early.
// For up to 45 seconds after its start, a voter that follows is also not ready until every other serving voter has
// connected to it. That keeps a rollout from stopping the leader while a DNS cache holds this member's old address.
func (n *Node) Ready(maxLag uint64) []string {
	reasons, _ := n.Readiness(maxLag)
	return reasons
}

// Readiness returns the reasons of Ready, and a version of them for unauthenticated callers that
// names no member, address or file.
func (n *Node) Readiness(maxLag uint64) (reasons, public []string) {
	if reasons, public = n.readinessWith(maxLag, n.health.Verdict(), n.health.Behind()); len(reasons) > 0 {
		return reasons, public
	}
	// These reasons are not part of the health report, because the member can serve, and its peers' waits depend on that report.
	if n.storage.BecomesVoter.Load() {
		const cause = "waiting to become a voter"
		return []string{cause}, []string{cause}
	}
	if ids := n.awaitedVoters(); len(ids) > 0 {
		const cause = "waiting for other voters to connect after a start"
		return []string{cause + ": " + strings.Join(ids, ", ")}, []string{cause}
	}
	return nil, nil
}

func (n *Node) readinessWith(maxLag uint64, slow, behind *health.Verdict) (reasons, public []string) {
	if maxLag == 0 {
		maxLag = defaultMaxLag
	}
	add := func(cause, detail string) {
		reasons, public = append(reasons, cause+detail), append(public, cause)
	}
	if err := n.Err(); err != nil {
		add("the member has failed", ": "+err.Error())
	}
	if n.leaving() {
		add("the member is stopping", "")
	}
	if why := n.pauseReason(); why != "" {
		add("the member is paused", ": "+why)
	} else if n.successor.holds() && n.Err() == nil {
		add("contacting the other members after a start", "")
	}
	if n.loops.unready.Load() {
		add("the member is stuck", ": it stores or applies no entries, although other voters can")
	}
	if n.transport.ReachesNoQuorum() {
		add("its entries do not reach a quorum", "")
	}
	if slow != nil {
		add("the member is slow", ": "+slow.String())
	}
	if why := n.capacity.DroppedOut(); why != "" {
		add("the member cannot hold the data", ": "+why)
	}
	if absent := n.absent(); len(absent) > 0 {
		add("waiting for all initial members before bootstrapping", "; missing: "+strings.Join(absent, ", "))
	}
	if leader := n.leaderID(); leader == "" {
		add("no leader is known", "")
		reasons = append(reasons, n.port.Refusals()...)
	} else if err := n.failover.LeaderUnreachable(leader); err != nil {
		add("cannot reach the leader", ": "+err.Error())
	}
	snapshot, commit, applied := n.snaps.Begun(), n.raft.CommitIndex(), n.store.Index()
	switch lag := max(commit, n.transport.HeardCommit(), applied) - applied; {
	case n.store.Loading():
		add("loading a snapshot", "")
	case snapshot > applied && n.snaps.PartialBytes() >= 1<<20:
		add("receiving a snapshot from the leader", fmt.Sprintf(": %d MiB so far", n.snaps.PartialBytes()>>20))
	case snapshot > applied: // raft learns of no commits during the transfer
		add("receiving a snapshot from the leader", "")
	case applied == 0:
		add("nothing has been applied yet", "")
	case commit == 0: // heartbeats identify the leader, but carry no commit index
		add("the commit index is not known yet", "")
	case lag > maxLag:
		add(fmt.Sprintf("%d committed entries are not applied yet; the limit is %d", lag, maxLag), "")
	case applied < n.firstCommit() && maxLag <= defaultMaxLag: // the limit on entries is not enough: a few large ones can take many seconds
		add(fmt.Sprintf("catching up after a start: %d committed entries are not applied yet", lag), "")
	case !n.confs.Admitted():
		add("catching up after joining", "")
	case n.store.Level() < store.MinLevel:
		add(fmt.Sprintf("the cluster's feature level is %d, and this version needs %d: if it does not rise, start all members and run trivet cluster finalize", n.store.Level(), store.MinLevel), "")
	case behind != nil && slow == nil && maxLag <= defaultMaxLag:
		add("the member is behind", ": "+behind.String())
	}
	return reasons, public
}

// firstCommit returns the first commit index that the member learned after its start, or 0 if it has learned
// none. Ready uses it as a fixed catch-up target, which the member reaches under any load.
func (n *Node) firstCommit() uint64 {
	if n.startCommit.Load() == 0 && n.running() {
		n.startCommit.CompareAndSwap(0, max(n.raft.CommitIndex(), n.transport.HeardCommit()))
	}
	return n.startCommit.Load()
}
