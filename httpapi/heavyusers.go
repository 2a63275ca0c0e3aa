package httpapi

import (
	"slices"

	"trivet/internal/fair"
	"trivet/store"
)

// UsageSource reports the token names that hold much of a nearly exhausted resource.
type UsageSource interface {
	HeavyUsers() []store.Usage
}

// SetUsageSource adds the heavy users of the member's other port to the status and the metrics.
func (s *Server) SetUsageSource(source UsageSource) { s.otherUsage.Store(&source) }

// heavyUsers returns the heavy users of the replicated state and of this member.
func (s *Server) heavyUsers() []store.Usage {
	heavy := slices.Concat(s.node.Store().HeavyUsers(),
		fair.HeavyUsers(s.held, s.responses, s.underWay, s.watching, s.lockWaits, s.receiving, s.connections, s.streams))
	if node, ok := s.node.(UsageSource); ok {
		heavy = append(heavy, node.HeavyUsers()...)
	}
	if other := s.otherUsage.Load(); other != nil {
		heavy = append(heavy, (*other).HeavyUsers()...)
	}
	return heavy
}

// appendHeavyUsers appends the field heavy_users, unless it is empty. A caller who may not read the
// metrics sees only its own name.
func (c *call) appendHeavyUsers(b []byte) []byte {
	var list []byte
	for _, u := range c.srv.heavyUsers() {
		if c.caller != nil && c.caller.ForMetrics() != nil && u.Name != c.name() {
			continue
		}
		list = appendText(append(list, ',', '{'), "resource", u.Resource)
		list = appendText(append(list, ','), "name", u.Name)
		list = appendNumber(list, `,"held":`, uint64(u.Held))
		list = append(appendNumber(list, `,"limit":`, uint64(u.Limit)), '}')
	}
	if list == nil {
		return b
	}
	return append(append(append(b, `,"heavy_users":[`...), list[1:]...), ']')
}
