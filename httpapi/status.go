package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// status serves GET /v1/status: this member's local state. It needs no quorum.
func (s *Server) status(c *call) *trivetpb.Problem {
	st, data := s.node.Status(), s.node.Store().Stats()
	c.revision = data.Revision
	c.respondJSON(http.StatusOK, apijson.Status{
		Node: st.Node, Cluster: st.Cluster, Role: st.Role, Leader: st.Leader, Version: st.Version,
		Uptime: st.Uptime.Round(time.Millisecond).String(), StateHash: fmt.Sprintf("%016x", st.StateHash),
		Failed: st.Failed, Twins: st.Twins, Term: st.Term, RecoveredFrom: s.node.RecoveredFrom(), HoldLevel: st.HoldLevel,
		CommitIndex: st.CommitIndex, AppliedIndex: st.AppliedIndex, Revision: data.Revision, CompactRevision: data.CompactRevision,
		Keys: data.Keys, Bytes: data.Bytes, QuotaBytes: data.Quota(), ReservedBytes: data.ReservedBytes, EvictableBytes: data.EvictableBytes,
		Watchers: uint64(s.node.Store().Watchers()), HeavyUsers: visibleHeavyUsers(s.heavyUsers(), c.caller),
	})
	return nil
}

// cluster serves GET /v1/cluster: all members, as this one sees them.
func (s *Server) cluster(c *call) *trivetpb.Problem {
	cs, err := s.node.Cluster(c.begin())
	if err != nil {
		return s.problemOf(err, false)
	}
	if cs.Cluster == "" { // clients bind themselves to the ID in this response
		return &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "the cluster has not been bootstrapped yet"}
	}
	doc := apijson.Cluster{Cluster: cs.Cluster, Leader: cs.Leader, Term: cs.Term, Members: []apijson.Member{}}
	for _, m := range cs.Members {
		member := apijson.Member{
			ID: m.ID, API: m.API, Peer: m.Peer, Role: m.Role, Leader: m.Leader, Healthy: m.Healthy,
			AppliedIndex: m.AppliedIndex, Version: m.Version, Reason: m.Reason, Etcd: m.Etcd,
		}
		if m.Healthy {
			member.Lag = &m.Lag
		}
		if m.LastContact >= 0 {
			member.LastContactMS = new(m.LastContact.Milliseconds())
		}
		if m.Resources.MemoryBytes > 0 {
			member.Resources = apijson.Resources(m.Resources)
		}
		doc.Members = append(doc.Members, member)
	}
	c.respondJSON(http.StatusOK, doc)
	return nil
}

// livez serves GET /livez, which always succeeds.
func (s *Server) livez(c *call) *trivetpb.Problem {
	c.respond(http.StatusOK, media.JSON, []byte("{\"live\":true}\n"))
	return nil
}

// readyz serves GET /readyz: 200 if the member can serve, otherwise 503. The body is JSON with the reasons, and
// not a problem document. On a secured member, reasons for unauthenticated callers omit names and addresses.
func (s *Server) readyz(c *call) *trivetpb.Problem {
	maxLag, _, p := c.query.Uint("max_lag", 1, request.MaxNumber)
	if p != nil {
		return p
	}
	reasons, public := s.node.Readiness(maxLag)
	ready := len(reasons) == 0
	if s.cfg.RequireToken && c.caller == nil {
		reasons = public
	}
	if s.connLimit.unready.Load() {
		ready, reasons = false, append(reasons[:len(reasons):len(reasons)], atConnLimit)
	}
	if s.leaving.Load() || s.draining.Load() {
		ready, reasons = false, append(reasons[:len(reasons):len(reasons)], "draining")
	}
	status := http.StatusOK
	if !ready {
		status = http.StatusServiceUnavailable
		c.set("Retry-After", retryAfter)
	}
	c.respondJSON(status, apijson.Readiness{Ready: ready, Reasons: append([]string{}, reasons...)})
	return nil
}
