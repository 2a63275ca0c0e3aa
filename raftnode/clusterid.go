package raftnode

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
)

// A cluster ID has 16 hex digits. The first eight come from the origin, a hash of the initial
// cluster and the cluster token. The last eight are unique to one bootstrap or recovery. Clusters
// that were bootstrapped before level 7 use the whole origin as their ID.
const (
	clusterIDLen = 16
	originLen    = 8
)

// SameOrigin reports whether two cluster IDs stem from the same initial cluster and cluster token.
func SameOrigin(a, b string) bool {
	return a == b || len(a) == clusterIDLen && len(b) == clusterIDLen && a[:originLen] == b[:originLen]
}

// originOf returns the origin: the provisional cluster ID that initial members present to each other until they
// bootstrap.
func originOf(peers []Peer, token string) string {
	return hashMembers(fmt.Sprintf("trivet cluster 1\n%q\n", token), addresses(peers))
}

// bootstrapID returns the ID of the cluster that is bootstrapped with the given incarnations.
func bootstrapID(origin string, incarnations map[string]string) string {
	return deriveID(origin, "trivet bootstrap 1\n", incarnations)
}

// deriveID returns a new ID with the same origin as from.
func deriveID(from, salt string, members map[string]string) string {
	prefix := from[:min(originLen, len(from))]
	return prefix + hashMembers(salt+from, members)[len(prefix):]
}

func hashMembers(salt string, members map[string]string) string {
	h := sha256.New()
	fmt.Fprint(h, salt)
	for _, id := range slices.Sorted(maps.Keys(members)) {
		fmt.Fprintf(h, "%q %q\n", id, members[id])
	}
	return hex.EncodeToString(h.Sum(nil))[:clusterIDLen]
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
