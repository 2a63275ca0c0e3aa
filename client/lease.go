package client

import (
	"context"
	"iter"
	"net/http"
	"strconv"
	"time"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// Lease limits the lifetime of the keys attached to it with [WithLease]. When the lease is revoked
// or expires, they are deleted atomically. A lease expires if it is not renewed within its TTL, as
// measured by the cluster.
type Lease struct {
	ID  uint64
	TTL time.Duration
}

// LeaseInfo describes a lease at the time it was read.
type LeaseInfo struct {
	Lease
	// Remaining is the time until the lease expires, or 0 if expiry is imminent.
	Remaining time.Duration
	// ExpiresAt is set if the lease ends at a fixed time, and cannot be renewed. See [WithExpiresAt].
	ExpiresAt time.Time
	// Deadline is set for a key's TTL that runs in real time. It ends by then, unless it is restarted.
	Deadline time.Time
	// KeyCount is the number of attached keys.
	KeyCount uint64
	// Lock is the name of the lock held with this lease, if any.
	Lock string
	// Pool is the name of the pool in which an instance uses this lease, if any.
	Pool string
	// Keys holds the first 10,000 attached keys in byte order, and MoreKeys reports whether there
	// are more. Client.Leases sets neither.
	Keys     []string
	MoreKeys bool
}

// LeaseGrant creates a lease. The TTL is limited and rounded as in [WithTTL].
func (c *Client) LeaseGrant(ctx context.Context, ttl time.Duration, opts ...IdempotencyOption) (Lease, error) {
	const op = "grant a lease"
	r := &request{op: op, method: http.MethodPost, path: leasesPath, write: true, wantsSession: true, kind: otherCall, key: op}
	if e := firstOf(checkTTL(op, ttl), r.identify(opts)); e != nil {
		return Lease{}, e
	}
	r.setJSON(apijson.Grant{TTL: new(apijson.Duration(roundTTL(ttl)))})
	return c.askLease(ctx, r)
}

// LeaseKeepAlive renews a lease once. A renewal is idempotent, so it is retried even if its outcome is unknown.
// It returns [ErrLeaseNotFound] if the lease no longer exists, and [ErrNoTTL] if it ends at a fixed time. To
// renew a lease continuously, use [Client.KeepAlive].
func (c *Client) LeaseKeepAlive(ctx context.Context, id uint64) (Lease, error) {
	return c.leaseKeepAlive(ctx, id, 0, nil)
}

// leaseKeepAlive is LeaseKeepAlive with a per-member timeout and a pinned token. Zero values select the
// defaults.
func (c *Client) leaseKeepAlive(ctx context.Context, id uint64, timeout time.Duration, with *keptCredential) (Lease, error) {
	op := "keep alive " + describeLease(id)
	if e := checkLeaseID(op, id); e != nil {
		return Lease{}, e
	}
	return c.askLease(ctx, &request{op: op, method: http.MethodPut, path: leasePath(id), write: true, idempotent: true, nodeTimeout: timeout, kept: with})
}

// askLease sends a request that grants or renews a lease.
func (c *Client) askLease(ctx context.Context, r *request) (Lease, error) {
	doc := expectJSON(r, "lease or ttl", isLease)
	if err := c.do(ctx, r); err != nil {
		return Lease{}, err
	}
	return Lease{ID: doc.ID, TTL: time.Duration(doc.TTL)}, nil
}

// LeaseRevoke revokes a lease and atomically deletes its keys. It returns [ErrLeaseNotFound] if the
// lease no longer exists. Like [Lock.Unlock], it works even if ctx has ended.
func (c *Client) LeaseRevoke(ctx context.Context, id uint64, opts ...IdempotencyOption) (DeleteResult, error) {
	op := "revoke " + describeLease(id)
	if e := checkLeaseID(op, id); e != nil {
		return DeleteResult{}, e
	}
	r := &request{op: op, method: http.MethodDelete, path: leasePath(id), write: true, wantsSession: true, kind: otherCall, key: op}
	if e := r.identify(opts); e != nil {
		return DeleteResult{}, e
	}
	var result DeleteResult
	r.decode = func(a *response) error {
		var doc apijson.Counted
		if err := decodeJSON(a, &doc); err != nil {
			return err
		}
		if doc.Revision == 0 || doc.Deleted == nil {
			return missing("revision or deleted")
		}
		result = DeleteResult{Revision: doc.Revision, Deleted: *doc.Deleted, Replayed: a.replayed()}
		return nil
	}
	if err := c.release(ctx, func(ctx context.Context) error { return c.do(ctx, r) }); err != nil {
		return DeleteResult{}, err
	}
	c.caches.wroteKeys(All(), r.timeline, r.revision) // any key may be attached to the lease
	return result, nil
}

// LeaseInfo returns a lease and its keys, or [ErrLeaseNotFound] if the lease does not exist.
func (c *Client) LeaseInfo(ctx context.Context, id uint64, opts ...Freshness) (LeaseInfo, error) {
	op := describeLease(id)
	p := freshnessParams(opts)
	r := &request{op: op, method: http.MethodGet, path: leasePath(id)}
	r.query.add("limit", strconv.Itoa(pageItems))
	if e := firstOf(checkLeaseID(op, id), p.addFreshness(op, c.Revision(), &r.query)); e != nil {
		return LeaseInfo{}, e
	}
	doc := expectJSON(r, "lease or ttl", func(j *apijson.LeaseStatus) bool { return isLease(&j.Lease) })
	if err := c.do(ctx, r); err != nil {
		return LeaseInfo{}, err
	}
	info := leaseInfoOf(doc.LeaseInfo)
	info.Keys, info.MoreKeys = mergeKeys(doc.Keys.Slice(), doc.Keys64.Slice()), doc.More
	return info, nil
}

// Leases returns an iterator over all leases in ID order. Pages are fetched on demand and may come
// from different revisions, but a lease that exists throughout is yielded exactly once. An error
// ends the iteration, as with List.
func (c *Client) Leases(ctx context.Context, opts ...Freshness) iter.Seq2[LeaseInfo, error] {
	return func(yield func(LeaseInfo, error) bool) {
		if err := c.leases(ctx, opts, func(l LeaseInfo) bool { return yield(l, nil) }); err != nil {
			yield(LeaseInfo{}, err)
		}
	}
}

func (c *Client) leases(ctx context.Context, opts []Freshness, visit func(LeaseInfo) bool) error {
	const op = "leases"
	p := freshnessParams(opts)
	for cursor := ""; ; {
		r := &request{op: op, method: http.MethodGet, path: leasesPath}
		if e := p.addFreshness(op, c.Revision(), &r.query); e != nil {
			return e
		}
		if cursor != "" {
			r.query.add("cursor", cursor)
		}
		doc := expectJSON(r, "complete list of leases", func(j *apijson.Leases) bool {
			return isPage(j.Leases, j.Next, func(l *apijson.LeaseInfo) bool { return isLease(&l.Lease) })
		})
		if err := c.do(ctx, r); err != nil {
			return err
		}
		for info := range doc.Leases {
			if !visit(leaseInfoOf(info)) {
				return nil
			}
		}
		if doc.Next == "" {
			return nil
		}
		cursor = doc.Next
	}
}

func freshnessParams(opts []Freshness) (p params) {
	for _, o := range opts {
		o.set(&p)
	}
	return p
}

// identify adds the idempotency key from opts to the request, if there is one.
func (r *request) identify(opts []IdempotencyOption) *Error {
	var p params
	for _, o := range opts {
		o.set(&p)
	}
	return r.addGuardsAndKey(&p)
}

func leasePath(id uint64) string { return leasesPath + "/" + leaseText(id) }

// maxNumber is the largest integer that the HTTP API accepts in decimal.
const maxNumber = 1<<53 - 1

// leaseText formats a lease ID for the HTTP API. Large IDs, which come from the etcd API, must be in
// hexadecimal.
func leaseText(id uint64) string {
	if id > maxNumber {
		return "0x" + strconv.FormatUint(id, 16)
	}
	return strconv.FormatUint(id, 10)
}

func describeLease(id uint64) string { return "lease " + strconv.FormatUint(id, 10) }

func checkLeaseID(op string, id uint64) *Error {
	if id == 0 {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "lease ID must not be 0")
	}
	return nil
}

func isLease(j *apijson.Lease) bool { return j.ID != 0 && j.TTL > 0 }

func leaseInfoOf(j apijson.LeaseInfo) LeaseInfo {
	return LeaseInfo{
		ID: j.ID, TTL: time.Duration(j.TTL), Remaining: time.Duration(apijson.Value(j.Remaining)), ExpiresAt: j.ExpiresAt,
		Deadline: j.Deadline, KeyCount: j.KeyCount, Lock: apijson.Join(j.Lock, j.Lock64), Pool: j.Pool,
	}
}
