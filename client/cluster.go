package client

import (
	"context"
	"net/http"
	"strings"
	"time"

	"trivet/trivetpb"
)

// Cluster describes a cluster as seen by the responding member.
type Cluster struct {
	// ID is the cluster ID.
	ID string
	// Leader is the leader's ID, or empty if no leader is known.
	Leader  string
	Term    uint64
	Members []Member
}

// Member describes a cluster member.
type Member struct {
	ID string
	// API is the address of the member's HTTP API, or empty if it is unknown.
	API string
	// Peer is the address of the member's peer port.
	Peer string
	// Role is "voter" or "replica".
	Role   string
	Leader bool
	// Healthy reports whether the member responded and is serving requests.
	Healthy bool
	// AppliedIndex is the index of the last applied log entry. Lag is the number of entries by
	// which the member trails the responding member.
	AppliedIndex, Lag uint64
	// LastContact is the time since the member was last seen, or negative if it never was.
	LastContact time.Duration
	Version     string
	// Etcd is the URL of the member's etcd API, or empty if that API is disabled.
	Etcd string
}

// Status is the status of one member.
type Status struct {
	Node, Cluster string
	// Role is "leader", "follower", "candidate" or "replica".
	Role string
	// Leader is the leader's ID, or empty if no leader is known.
	Leader                    string
	Term                      uint64
	CommitIndex, AppliedIndex uint64
	// Revision is the member's current revision. CompactRevision is the oldest readable revision.
	Revision, CompactRevision uint64
	// StateHash is identical on all members with the same AppliedIndex.
	StateHash string
	// Keys and Bytes give the size of the current state.
	Keys, Bytes uint64
	Watchers    uint64
	Uptime      time.Duration
	Version     string
	// Failed is the reason why the member stopped serving, or empty if it has not.
	Failed string
}

// Cluster returns information about the cluster and its members.
func (c *Client) Cluster(ctx context.Context) (Cluster, error) {
	var doc clusterJSON
	if err := c.do(ctx, clusterRequest(&doc)); err != nil {
		return Cluster{}, err
	}
	cl := Cluster{ID: doc.Cluster, Leader: doc.Leader, Term: doc.Term}
	for _, m := range doc.Members {
		member := Member{
			ID: m.ID, API: m.API, Peer: m.Peer, Role: m.Role, Leader: m.Leader, Healthy: m.Healthy,
			AppliedIndex: m.AppliedIndex, Lag: m.Lag, LastContact: -1, Version: m.Version, Etcd: m.Etcd,
		}
		if m.LastContactMS != nil {
			member.LastContact = time.Duration(*m.LastContactMS) * time.Millisecond
		}
		cl.Members = append(cl.Members, member)
	}
	return cl, nil
}

// Status returns the status of the member at the given URL or HOST:PORT, such as a Member.API. It
// neither retries nor fails over, and returns [ErrUnavailable] if the member does not respond.
func (c *Client) Status(ctx context.Context, nodeURL string) (Status, error) {
	op := "status of " + nodeURL
	u, err := parseEndpoint(nodeURL)
	if !strings.Contains(nodeURL, "://") {
		u, err = parseEndpoint(c.members.Scheme() + "://" + nodeURL)
	}
	if err != nil {
		return Status{}, refusal(op, trivetpb.Code_BAD_REQUEST, "%v", err)
	}
	var doc statusJSON
	r := &request{op: op, method: http.MethodGet, path: statusPath, decode: func(a *answer) error {
		doc = statusJSON{}
		if err := decodeJSON(a, &doc); err != nil {
			return err
		}
		if doc.Node == "" {
			return missing("node")
		}
		return nil
	}}
	ctx, end, err := c.begin(ctx)
	if err != nil {
		return Status{}, r.contextError(err, &attemptLog{})
	}
	defer end()
	e := c.attempt(ctx, c.members.At(u), r, maxServerTimeout)
	if e != nil && e.Retryable && (e.Code == codeHTTPSRequired || e.Code == codeUnauthenticated) {
		// The client knows how to ask this node now.
		e = c.attempt(ctx, c.members.At(u), r, maxServerTimeout)
	}
	if e != nil {
		var past attemptLog
		past.add(r, e)
		return Status{}, r.failure(ctx, e, &past)
	}
	uptime, _ := time.ParseDuration(doc.Uptime)
	return Status{
		Node: doc.Node, Cluster: doc.Cluster, Role: doc.Role, Leader: doc.Leader, Term: doc.Term,
		CommitIndex: doc.CommitIndex, AppliedIndex: doc.AppliedIndex,
		Revision: doc.Revision, CompactRevision: doc.CompactRevision, StateHash: doc.StateHash,
		Keys: doc.Keys, Bytes: doc.Bytes, Watchers: doc.Watchers,
		Uptime: uptime, Version: doc.Version, Failed: doc.Failed,
	}, nil
}

type clusterJSON struct {
	Cluster string       `json:"cluster"`
	Leader  string       `json:"leader"`
	Term    uint64       `json:"term"`
	Members []memberJSON `json:"members"`
}

type memberJSON struct {
	ID            string `json:"id"`
	API           string `json:"api"`
	Peer          string `json:"peer"`
	Role          string `json:"role"`
	Leader        bool   `json:"leader"`
	Healthy       bool   `json:"healthy"`
	Reason        string `json:"reason"` // why it is not ready
	AppliedIndex  uint64 `json:"applied_index"`
	Lag           uint64 `json:"lag"`
	LastContactMS *int64 `json:"last_contact_ms"` // null for never
	Version       string `json:"version"`
	Etcd          string `json:"etcd"`
}

// clusterRequest asks for the cluster, and decodes the answer into doc.
func clusterRequest(doc *clusterJSON) *request {
	return &request{op: "cluster", method: http.MethodGet, path: clusterPath, decode: func(a *answer) error {
		*doc = clusterJSON{}
		if err := decodeJSON(a, doc); err != nil {
			return err
		}
		if doc.Cluster == "" || len(doc.Members) == 0 {
			return missing("cluster or members")
		}
		return nil
	}}
}

type statusJSON struct {
	Node            string `json:"node"`
	Cluster         string `json:"cluster"`
	Role            string `json:"role"`
	Leader          string `json:"leader"`
	Term            uint64 `json:"term"`
	CommitIndex     uint64 `json:"commit_index"`
	AppliedIndex    uint64 `json:"applied_index"`
	Revision        uint64 `json:"revision"`
	CompactRevision uint64 `json:"compact_revision"`
	StateHash       string `json:"state_hash"`
	Keys            uint64 `json:"keys"`
	Bytes           uint64 `json:"bytes"`
	Watchers        uint64 `json:"watchers"`
	Uptime          string `json:"uptime"`
	Version         string `json:"version"`
	Failed          string `json:"failed"`
}
