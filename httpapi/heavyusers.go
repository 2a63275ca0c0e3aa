package httpapi

import (
	"slices"

	"trivet/internal/access"
	"trivet/internal/apijson"
	"trivet/internal/fair"
	"trivet/store"
)

// UsageSource reports the token names that hold much of a nearly exhausted resource.
type UsageSource interface {
	HeavyUsers() []store.Usage
}

// SetUsageSource adds the heavy users that source reports, such as those of the member's etcd API, to the
// status and the metrics.
func (s *Server) SetUsageSource(source UsageSource) { s.otherUsage.Store(&source) }

// heavyUsers returns the heavy users of the replicated state and of this member.
func (s *Server) heavyUsers() []store.Usage {
	heavy := slices.Concat(s.node.Store().HeavyUsers(),
		fair.HeavyUsers(s.held, s.results, s.responses, s.inFlight, s.watching, s.lockWaits, s.receiving, s.connections, s.streams))
	heavy = append(heavy, s.node.HeavyUsers()...)
	if other := s.otherUsage.Load(); other != nil {
		heavy = append(heavy, (*other).HeavyUsers()...)
	}
	return heavy
}

// visibleHeavyUsers returns the heavy users that the caller may see: only its own name, unless it may
// read the metrics.
func visibleHeavyUsers(all []store.Usage, caller *access.Token) (visible []apijson.HeavyUser) {
	for _, u := range all {
		if caller == nil || caller.ForMetrics() == nil || u.Name == access.NameOf(caller) {
			visible = append(visible, apijson.HeavyUser{Resource: u.Resource, Name: u.Name, Held: uint64(u.Held), Limit: uint64(u.Limit)})
		}
	}
	return visible
}
