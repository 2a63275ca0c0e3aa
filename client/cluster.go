package client

import (
	"context"
	"net/http"
	"strings"
	"time"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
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
	// Healthy reports whether the member responded and has not failed. It may still be unready, for example
	// while it catches up.
	Healthy bool
	// AppliedIndex is the index of the member's last applied log entry. Lag is the number of entries by which
	// AppliedIndex trails the responding member's commit index. Lag is 0 unless the member is Healthy.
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
	// Twins describes the members of a duplicate cluster, one with the same origin, that are in contact with
	// this member. If it is not empty, there is a split brain.
	Twins string
	// EvictableBytes is the part of Bytes that evictable keys hold.
	EvictableBytes uint64
	// QuotaBytes is the storage quota, or 0 if there is none.
	QuotaBytes uint64
	// ReservedBytes is the memory reserved beyond Bytes for retries of jobs, queues, TTLs and large values.
	// It lowers an automatic quota.
	ReservedBytes uint64
	// HoldLevel is the feature level that the member holds until the upgrade is finalized, or 0.
	HoldLevel uint64
	// Contention is nil unless a shared resource is nearly exhausted.
	Contention *Contention
}

// Contention describes the use of nearly exhausted resources.
type Contention struct {
	// HeavyUsers lists the token names that hold much of such a resource. It has only the caller's own name,
	// unless the caller's token may read the metrics.
	HeavyUsers []HeavyUser
}

// HeavyUser is a token name that holds much of a resource. Name is empty for callers without a token.
type HeavyUser struct {
	Resource, Name string
	Held, Limit    uint64
}

// Cluster returns information about the cluster and its members.
func (c *Client) Cluster(ctx context.Context) (Cluster, error) {
	var doc apijson.Cluster
	if err := c.do(ctx, clusterRequest(&doc)); err != nil {
		return Cluster{}, err
	}
	cl := Cluster{ID: doc.Cluster, Leader: doc.Leader, Term: doc.Term}
	for _, m := range doc.Members {
		member := Member{
			ID: m.ID, API: m.API, Peer: m.Peer, Role: m.Role, Leader: m.Leader, Healthy: m.Healthy,
			AppliedIndex: m.AppliedIndex, LastContact: -1, Version: m.Version, Etcd: m.Etcd,
		}
		if m.Lag != nil {
			member.Lag = *m.Lag
		}
		if m.LastContactMS != nil {
			member.LastContact = time.Duration(*m.LastContactMS) * time.Millisecond
		}
		cl.Members = append(cl.Members, member)
	}
	return cl, nil
}

// Status returns the status of the member at the given URL or HOST:PORT, such as a Member.API. It does not fail
// over, and retries only once, after a switch to HTTPS or to a new token. It returns [ErrUnavailable] if the
// member does not respond.
func (c *Client) Status(ctx context.Context, nodeURL string) (Status, error) {
	op := "status of " + nodeURL
	u, err := parseEndpoint(nodeURL)
	if !strings.Contains(nodeURL, "://") {
		u, err = parseEndpoint(c.members.Scheme() + "://" + nodeURL)
	}
	if err != nil {
		return Status{}, refusal(op, trivetpb.Code_BAD_REQUEST, "%v", err)
	}
	var doc apijson.Status
	r := &request{op: op, method: http.MethodGet, path: statusPath, anyCluster: true, decode: func(a *response) error {
		doc = apijson.Status{}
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
	_, _ = c.findCluster(ctx) // this member must not bind the client before the endpoints can
	e := c.attempt(ctx, c.members.At(u), r, maxServerTimeout)
	if e != nil && e.Retryable && (e.Code == codeHTTPSRequired || e.Code == codeUnauthenticated) {
		// Retry once, because the failure switched the client to HTTPS or to a new token.
		e = c.attempt(ctx, c.members.At(u), r, maxServerTimeout)
	}
	if e != nil {
		var past attemptLog
		past.add(r, e)
		return Status{}, r.failure(ctx, e, &past)
	}
	uptime, _ := time.ParseDuration(doc.Uptime)
	status := Status{
		Node: doc.Node, Cluster: doc.Cluster, Role: doc.Role, Leader: doc.Leader, Term: doc.Term,
		CommitIndex: doc.CommitIndex, AppliedIndex: doc.AppliedIndex,
		Revision: doc.Revision, CompactRevision: doc.CompactRevision, StateHash: doc.StateHash,
		Keys: doc.Keys, Bytes: doc.Bytes, EvictableBytes: doc.EvictableBytes, Watchers: doc.Watchers,
		Uptime: uptime, Version: doc.Version, Failed: doc.Failed,
		Twins: doc.Twins, QuotaBytes: doc.QuotaBytes, ReservedBytes: doc.ReservedBytes, HoldLevel: doc.HoldLevel,
	}
	if len(doc.HeavyUsers) > 0 {
		status.Contention = &Contention{}
		for _, u := range doc.HeavyUsers {
			status.Contention.HeavyUsers = append(status.Contention.HeavyUsers, HeavyUser(u))
		}
	}
	return status, nil
}

// clusterRequest returns a request that decodes the cluster's description into doc.
func clusterRequest(doc *apijson.Cluster) *request {
	return &request{op: "cluster", method: http.MethodGet, path: clusterPath, decode: func(a *response) error {
		*doc = apijson.Cluster{}
		if err := decodeJSON(a, doc); err != nil {
			return err
		}
		if doc.Cluster == "" || len(doc.Members) == 0 {
			return missing("cluster or members")
		}
		return nil
	}}
}
