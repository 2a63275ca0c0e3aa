package raftnode

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
)

// A duplicate is another running cluster with the same origin (raftconf/clusterid.go), usually because a wiped initial
// member bootstrapped again. Status.Twins lists them. A member does not bootstrap while it knows of one. If it
// learns of one later, it reports a split brain and keeps running, because only an operator can tell which
// cluster has the data that matters.

const (
	// duplicateRetention is how long a duplicate is reported after the last contact. Members redial their peers
	// every second.
	duplicateRetention = 5 * time.Second
	maxDuplicates      = 16
	// findTimeout bounds a call of Config.FindClusters.
	findTimeout = 3 * time.Second
)

// duplicateClusters holds the recent contacts with duplicates, by cluster ID.
type duplicateClusters struct {
	mu       sync.Mutex
	contacts map[string]duplicateContact
}

type duplicateContact struct {
	member string
	at     time.Time
}

// add records a contact, and reports whether the cluster was newly added. It ignores a new cluster if
// maxDuplicates are already recorded.
func (t *duplicateClusters) add(cluster, member string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire()
	_, known := t.contacts[cluster]
	if !known && len(t.contacts) >= maxDuplicates {
		return false
	}
	t.contacts[cluster] = duplicateContact{member, time.Now()}
	return !known
}

func (t *duplicateClusters) expire() {
	maps.DeleteFunc(t.contacts, func(_ string, c duplicateContact) bool { return time.Since(c.at) > duplicateRetention })
}

// recent returns one member of each duplicate, by cluster ID.
func (t *duplicateClusters) recent() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire()
	members := map[string]string{}
	for cluster, c := range t.contacts {
		members[cluster] = c.member
	}
	return members
}

// sameCluster reports whether a caller may belong to this member's cluster. Until both have
// bootstrapped, only their origins can be compared.
func (n *Node) sameCluster(h *trivetpb.Hello) bool {
	own := n.ClusterID()
	if own == "" {
		return SameOrigin(h.ClusterId, n.storage.Cluster)
	}
	return h.ClusterId == own || h.Forming && SameOrigin(h.ClusterId, own)
}

// observeCluster records a contact with a member of the given cluster, if that is a duplicate.
func (n *Node) observeCluster(cluster, member, address string) {
	if !SameOrigin(cluster, n.storage.Cluster) || !n.isDuplicate(cluster) || !peer.ValidID(cluster) || !peer.ValidID(member) {
		return
	}
	if n.duplicates.add(cluster, fmt.Sprintf("member %s at %.260q", member, address)) && !n.forming() {
		n.log.Error("split brain: another cluster with the same initial members is running; stop the one that should not exist",
			"cluster", n.ClusterID(), "other_cluster", cluster, "peer", member, "address", address)
	}
}

// isDuplicate reports whether a cluster of the same origin counts as a duplicate. The clusters from which this
// cluster was recovered do not; their members report this cluster as a duplicate instead.
func (n *Node) isDuplicate(cluster string) bool {
	return cluster != n.ClusterID() && !slices.Contains(n.RecoveredFrom(), cluster)
}

// describeDuplicates lists the duplicates for users; "" if there are none.
func (n *Node) describeDuplicates() string {
	var all []string
	for cluster, member := range n.duplicates.recent() {
		if !n.forming() && n.isDuplicate(cluster) {
			all = append(all, fmt.Sprintf("cluster %s (%s)", cluster, member))
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// findRunningCluster returns an error if it finds a running cluster other than the one being bootstrapped.
func (n *Node) findRunningCluster() error {
	found := map[string]string{}
	if n.cfg.FindClusters != nil {
		ctx, cancel := context.WithTimeout(n.ctx, findTimeout)
		defer cancel()
		maps.Copy(found, n.cfg.FindClusters(ctx))
	}
	maps.Copy(found, n.duplicates.recent())
	if len(found) > 0 {
		n.callInitialMembers() // an initial member may have bootstrapped since it last responded
	}
	for cluster, where := range found {
		if !n.bootstrapper.expects(cluster) {
			return foundCluster{fmt.Errorf("refusing to bootstrap a second cluster: cluster %s is already running (%s); "+
				"remove member %s from it and start with --join, or stop all its members first", cluster, where, n.cfg.ID)}
		}
	}
	return nil
}
