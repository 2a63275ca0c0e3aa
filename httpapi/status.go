package httpapi

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/store"
	"trivet/trivetpb"
)

// status serves GET /v1/status: the state of this node alone. It always answers.
func (s *Server) status(c *call) *trivetpb.Problem {
	st, data := s.node.Status(), s.node.Store().Stats()
	c.revision = data.Revision
	b := []byte("{")
	for _, f := range []struct{ name, text string }{
		{"node", st.Node}, {"cluster", st.Cluster}, {"role", st.Role}, {"leader", st.Leader}, {"version", st.Version},
		{"uptime", st.Uptime.Round(time.Millisecond).String()},
		// A JSON number cannot hold 64 bits in every language.
		{"state_hash", fmt.Sprintf("%016x", st.StateHash)},
	} {
		b = appendText(b, f.name, f.text)
		b = append(b, ',')
	}
	if st.Failed != "" {
		b = appendText(b, "failed", st.Failed)
		b = append(b, ',')
	}
	if st.Twins != "" {
		b = append(appendText(b, "twins", st.Twins), ',')
	}
	b = appendNumber(b, `"term":`, st.Term)
	b = s.appendRecoveredFrom(b)
	if st.HoldLevel != 0 {
		b = appendNumber(b, `,"hold_level":`, st.HoldLevel)
	}
	b = appendNumber(b, `,"commit_index":`, st.CommitIndex)
	b = appendNumber(b, `,"applied_index":`, st.AppliedIndex)
	b = appendNumber(b, `,"revision":`, data.Revision)
	b = appendNumber(b, `,"compact_revision":`, data.CompactRevision)
	b = appendNumber(b, `,"keys":`, data.Keys)
	b = appendNumber(b, `,"bytes":`, data.Bytes)
	b = appendNumber(b, `,"quota_bytes":`, data.Settings.Quota())
	b = appendNumber(b, `,"watchers":`, uint64(s.node.Store().Watchers()))
	b = c.appendHeavyUsers(b)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// recoveredFrom returns the IDs of the clusters that this one was recovered or restored from,
// oldest first. Most clusters have none.
func recoveredFrom(node Node) []string {
	if n, ok := node.(recoveredNode); ok {
		return n.RecoveredFrom()
	}
	return nil
}

// appendRecoveredFrom appends these ids as a further field, or nothing if there are none.
func (s *Server) appendRecoveredFrom(b []byte) []byte {
	ids := recoveredFrom(s.node)
	if len(ids) == 0 {
		return b
	}
	b = append(b, `,"recovered_from":[`...)
	for i, id := range ids {
		if i > 0 {
			b = append(b, ',')
		}
		b = strictjson.AppendString(b, id)
	}
	return append(b, ']')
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
	b := append([]byte{}, '{')
	b = appendText(b, "cluster", cs.Cluster)
	b = appendText(append(b, ','), "leader", cs.Leader)
	b = appendNumber(b, `,"term":`, cs.Term)
	b = append(b, `,"members":[`...)
	for i, m := range cs.Members {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendText(append(b, '{'), "id", m.ID)
		b = appendText(append(b, ','), "api", m.API)
		b = appendText(append(b, ','), "peer", m.Peer)
		b = appendText(append(b, ','), "role", m.Role)
		b = append(b, `,"leader":`...)
		b = strconv.AppendBool(b, m.Leader)
		b = append(b, `,"healthy":`...)
		b = strconv.AppendBool(b, m.Healthy)
		b = appendNumber(b, `,"applied_index":`, m.AppliedIndex)
		if m.Healthy {
			b = appendNumber(b, `,"lag":`, m.Lag)
		} else {
			b = append(b, `,"lag":null`...) // nobody knows how far it is
		}
		b = append(b, `,"last_contact_ms":`...)
		if m.LastContact < 0 {
			b = append(b, "null"...) // cannot happen
		} else {
			b = strconv.AppendInt(b, m.LastContact.Milliseconds(), 10)
		}
		b = appendText(append(b, ','), "version", m.Version)
		if r := m.Resources; r.MemoryBytes > 0 {
			b = appendNumber(b, `,"resources":{"memory_bytes":`, r.MemoryBytes)
			b = appendNumber(b, `,"memory_limit_bytes":`, r.MemoryLimitBytes)
			b = appendNumber(b, `,"disk_free_bytes":`, r.DiskFreeBytes)
			b = append(appendNumber(b, `,"disk_size_bytes":`, r.DiskSizeBytes), '}')
		}
		if m.Reason != "" {
			b = appendText(append(b, ','), "reason", m.Reason)
		}
		if m.Etcd != "" {
			b = appendText(append(b, ','), "etcd", m.Etcd)
		}
		b = append(b, '}')
	}
	c.answer(http.StatusOK, jsonType, append(b, ']', '}', '\n'))
	return nil
}

// livez serves GET /livez. A node that can answer is alive.
func (s *Server) livez(c *call) *trivetpb.Problem {
	c.answer(http.StatusOK, jsonType, []byte("{\"live\":true}\n"))
	return nil
}

// readyz serves GET /readyz: 200 if the node can serve, otherwise 503 with the reasons. The answer
// is plain text and no problem document, because it is made for load balancers. A caller without a
// token gets no names or addresses if the node asks for one.
func (s *Server) readyz(c *call) *trivetpb.Problem {
	maxLag, _, p := c.query.uint("max_lag", 1, maxNumber)
	if p != nil {
		return p
	}
	reasons, public := readiness(s.node, maxLag)
	ready := len(reasons) == 0
	if s.cfg.RequireToken && c.caller == nil {
		reasons = public
	}
	// A member that is not ready may merely be behind, so its level says nothing about the cluster's.
	if ready && s.cfg.RequireToken && s.node.Store().Level() < store.LevelTokens {
		ready, reasons = false, []string{closedTooEarly}
	}
	if s.leaving.Load() || s.draining.Load() {
		ready, reasons = false, append(reasons[:len(reasons):len(reasons)], "draining")
	}
	status := http.StatusOK
	if !ready {
		status = http.StatusServiceUnavailable
		c.set("Retry-After", retryAfter)
	}
	b := append([]byte{}, `{"ready":`...)
	b = strconv.AppendBool(b, ready)
	b = append(b, `,"reasons":[`...)
	for i, reason := range reasons {
		if i > 0 {
			b = append(b, ',')
		}
		b = strictjson.AppendString(b, reason)
	}
	c.answer(status, jsonType, append(b, ']', '}', '\n'))
	return nil
}

// readiness is raftnode.Node.Readiness. Other implementations of Node have no public reasons.
func readiness(node Node, maxLag uint64) (reasons, public []string) {
	reasons = node.Ready(maxLag)
	if n, ok := node.(readinessNode); ok && len(reasons) > 0 {
		_, public = n.Readiness(maxLag)
	}
	return reasons, public
}

// closedTooEarly is why a closed node serves nobody while the cluster knows no tokens.
const closedTooEarly = "the cluster does not support API tokens yet; a new cluster will within seconds. If a member runs an older version, " +
	"this one was secured too early: start it without --certs until all are upgraded and the upgrade is finalized"

// appendText appends `"name":"text"`.
func appendText(b []byte, name, text string) []byte {
	b = strictjson.AppendString(b, name)
	b = append(b, ':')
	return strictjson.AppendString(b, text)
}
