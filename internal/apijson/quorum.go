package apijson

import "fmt"

// Quorum says whether a cluster can commit writes, and how many failures it can still tolerate. It is the
// field "quorum" of trivet status --json.
type Quorum struct {
	Healthy bool `json:"healthy"`
	Voters  int  `json:"voters"`
	Ready   int  `json:"ready"`
	MayFail int  `json:"may_fail"`
}

// NewQuorum returns the state of a cluster with the given numbers of voters and of ready voters.
func NewQuorum(voters, ready int) *Quorum {
	q := &Quorum{Voters: voters, Ready: ready}
	q.Healthy, q.MayFail = ready >= q.needed(), max(0, ready-q.needed())
	return q
}

func (q *Quorum) needed() int { return q.Voters/2 + 1 }

// String returns a sentence for operators.
func (q *Quorum) String() string {
	ready := fmt.Sprintf("%d of %d voters ready", q.Ready, q.Voters)
	switch {
	case !q.Healthy:
		return fmt.Sprintf("The cluster has no healthy quorum (%s): it needs %d.", ready, q.needed())
	case q.MayFail == 0:
		return fmt.Sprintf("The cluster has a healthy quorum (%s), but no more may fail.", ready)
	}
	return fmt.Sprintf("The cluster has a healthy quorum (%s), and %d more may fail.", ready, q.MayFail)
}
