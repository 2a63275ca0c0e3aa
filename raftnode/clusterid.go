package raftnode

import (
	"slices"

	"trivet/raftnode/internal/raftconf"
)

// SameOrigin reports whether two cluster IDs stem from the same initial cluster and cluster token.
func SameOrigin(a, b string) bool {
	return a == b || len(a) == raftconf.ClusterIDLen && len(b) == raftconf.ClusterIDLen && a[:raftconf.OriginLen] == b[:raftconf.OriginLen]
}

// ClusterID returns the ID of the member's cluster. It is empty until the initial members of a new
// cluster have agreed to bootstrap, and does not change after that.
func (n *Node) ClusterID() string {
	if id := n.cluster.Load(); id != nil {
		return *id
	}
	return ""
}

// Origin returns the ID that releases before level 7 gave to a cluster with the same initial members and
// cluster token. It is empty if this member joined later, or if the release that created its data directory
// recorded no origin.
func (n *Node) Origin() string { return n.storage.Origin }

// RecoveredFrom returns the IDs of the clusters that this one was recovered or restored from,
// oldest first. Their clients should continue with this one.
func (n *Node) RecoveredFrom() []string {
	ids := slices.Clone(n.storage.RecoveredFrom)
	for _, id := range n.store.Lineage().Ancestors {
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}
