package raftnode

// ReachesLeader reports whether the member knows a leader and can send requests to it. It does not block.
func (n *Node) ReachesLeader() bool {
	leader := n.leaderID()
	return leader != "" && n.failover.LeaderUnreachable(leader) == nil
}
