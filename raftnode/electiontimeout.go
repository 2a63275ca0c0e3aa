package raftnode

import (
	"time"

	"github.com/hashicorp/raft"
)

// A voter syncs the term and its vote to disk before it responds. If a quorum needs a voter that takes longer
// than the election timeout to do so, because of a slow disk or a lack of CPU, every election would time out
// before its votes arrive. So until there is a leader, the election timeout grows to exceed the slowest vote or
// pre-vote, up to twice Timing.RPC.

// voteTook raises the election timeout, if necessary, given the duration of a vote that this member cast or
// received.
func (n *Node) voteTook(d time.Duration) {
	if n.running() {
		_ = n.reloadRaft(func(rc *raft.ReloadableConfig) { // a longer timeout is always valid
			if n.leaderID() == "" { // checked under reloadMu, so that this cannot undo ResetElectionTimeout
				rc.ElectionTimeout = max(rc.ElectionTimeout, min(d+d/2, 2*n.cfg.Timing.RPC))
			}
		})
	}
}

// never is a timeout that does not expire in practice, but is small enough for raft to double without overflow.
const never = 50 * 365 * 24 * time.Hour

// gateCampaigns disables raft's election timers while the configuration lists an earlier incarnation of this
// member's ID as a voter, and restores them afterwards. The transport cannot prevent such a campaign, because a
// sole voter wins without sending a message. It must be called before raft uses a new configuration.
func (n *Node) gateCampaigns() {
	_ = n.reloadRaft(func(rc *raft.ReloadableConfig) { // Open has validated the timing
		if n.confs.PredecessorVotes() {
			rc.HeartbeatTimeout, rc.ElectionTimeout = never, never
		} else if rc.HeartbeatTimeout == never {
			rc.HeartbeatTimeout, rc.ElectionTimeout = n.cfg.Timing.Heartbeat, n.cfg.Timing.Election
		}
	})
}

// reloadRaft changes raft's settings atomically.
func (n *Node) reloadRaft(change func(*raft.ReloadableConfig)) error {
	n.reloadMu.Lock()
	defer n.reloadMu.Unlock()
	rc := n.raft.ReloadableConfig()
	was := rc
	if change(&rc); rc == was {
		return nil
	}
	return n.raft.ReloadConfig(rc)
}
