package raftnode

// ReachesLeader reports whether the member knows a leader and can send requests to it. It does not block.
func (n *Node) ReachesLeader() bool {
	leader := n.leaderID()
	return leader != "" && !n.refusesPeers() && n.failover.LeaderUnreachable(leader) == nil
}

// Lagging reports whether the member applies entries much later than a healthy quorum does, so that watches and
// other waits would be served sooner by another member. It is false if the quorum is equally slow, or needs
// this member. It does not block.
func (n *Node) Lagging() bool { return n.health.Lagging() }
