package admincmd

import (
	"slices"

	"trivet/internal/apijson"
)

// quorum returns nil unless the members that responded belong to exactly one current cluster. It counts only
// ready voters, because operators rely on it before they stop a member or delete its data.
func (s clusterStatus) quorum() *apijson.Quorum {
	var voters, ready int
	var clusters []string
	for _, m := range s.members { // a voter that has lost its data matches no row
		if m.Role != "voter" || m.cluster == "" || s.isFormer(m.cluster) {
			continue
		}
		clusters = append(clusters, m.cluster)
		voters++
		if slices.ContainsFunc(s.Nodes, m.isReadyIn) {
			ready++
		}
	}
	if len(slices.Compact(clusters)) != 1 || s.splitBrain() != "" {
		return nil
	}
	return apijson.NewQuorum(voters, ready)
}

// isReadyIn reports whether a row shows that m is ready. If its API is unreachable from here, its peers' report counts.
func (m member) isReadyIn(n nodeRow) bool {
	return n.member != nil && n.member.ID == m.ID && n.member.cluster == m.cluster &&
		(n.Health == healthOK || n.Health == healthUnreachable && m.Healthy && m.Reason == "")
}
