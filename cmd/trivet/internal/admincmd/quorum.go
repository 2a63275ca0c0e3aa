package admincmd

import (
	"fmt"
	"slices"
)

// quorum says whether a cluster can commit writes, and how many failures it can still tolerate.
type quorum struct {
	Healthy bool `json:"healthy"`
	Voters  int  `json:"voters"`
	Ready   int  `json:"ready"`
	MayFail int  `json:"may_fail"`
}

// quorum returns nil unless the members that responded belong to exactly one current cluster. It counts only
// ready voters, because operators rely on it before they stop a member or delete its data.
func (s clusterStatus) quorum() *quorum {
	var q quorum
	var clusters []string
	for _, n := range s.Nodes {
		m := n.member
		if m == nil || m.Role != "voter" || m.cluster == "" || s.isFormer(m.cluster) {
			continue
		}
		clusters = append(clusters, m.cluster)
		q.Voters++
		// If a member's API is unreachable from here, its peers' report of it counts.
		if n.Health == healthOK || n.Health == healthUnreachable && m.Healthy && m.Reason == "" {
			q.Ready++
		}
	}
	if len(slices.Compact(clusters)) != 1 || s.splitBrain() != "" {
		return nil
	}
	q.Healthy, q.MayFail = q.Ready >= q.needed(), max(0, q.Ready-q.needed())
	return &q
}

func (q *quorum) needed() int { return q.Voters/2 + 1 }

func (q *quorum) String() string {
	ready := fmt.Sprintf("%d of %d voters ready", q.Ready, q.Voters)
	switch {
	case !q.Healthy:
		return fmt.Sprintf("The cluster has no healthy quorum (%s): it needs %d.", ready, q.needed())
	case q.MayFail == 0:
		return fmt.Sprintf("The cluster has a healthy quorum (%s), but no more may fail.", ready)
	}
	return fmt.Sprintf("The cluster has a healthy quorum (%s), and %d more may fail.", ready, q.MayFail)
}
