package raftnode

// ReachesLeader reports whether the member knows a leader and can send requests to it. It does not block.
func (n *Node) ReachesLeader() bool {
	leader := n.leaderID()
	return leader != "" && !n.accusations.paused.Load() && n.failover.LeaderUnreachable(leader) == nil
}

// Lagging reports whether the member is applying entries much later than a healthy quorum, so that waiting for
// changes is better done elsewhere. It is false if the quorum is as slow, or needs this member. It does not block.
func (n *Node) Lagging() bool { return n.health.Lagging() }
