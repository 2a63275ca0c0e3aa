package client

import (
	"context"
	"errors"
	"net/http"
	"time"

	"trivet/internal/apijson"
)

// FollowerReport describes the requests that a follower, such as a load balancer, has in flight. See [WithReport].
type FollowerReport struct {
	// Applied is the latest revision that the follower has applied. Busy lists the IDs of the draining
	// instances at which the follower has requests in flight. A drain that began at or before Applied waits for
	// this follower only if the instance is in Busy.
	Applied uint64   `json:"applied,omitzero"`
	Busy    []string `json:"busy,omitzero"`
	// Moving lists the releasing partitions that have requests in flight. It must be nil unless the
	// follower holds new requests for releasing partitions. See Instance.AwaitFollowers.
	Moving []int `json:"moving,omitzero"`
	// Down lists the ready instances to which the follower sends no requests.
	Down []DownInstance `json:"down,omitzero"`
}

// DownInstance is a ready instance to which a follower sends no requests.
type DownInstance struct {
	Instance string `json:"instance"`
	Reason   string `json:"reason"`
}

// FollowerOption is an option for Pool.Follow: WithReport.
type FollowerOption struct{ report FollowerReport }

// WithReport adds the details of a follower's progress, which keep one drain from delaying another. A report
// that exceeds the member's size limit is omitted.
func WithReport(report FollowerReport) FollowerOption { return FollowerOption{report} }

// Follow records that a follower has applied all changes up to a revision, and has no requests in flight at any
// drained instance. A drain completes only when all followers have applied the revision at which it began. The
// follower expires unless Follow is called again within ttl, which ranges from one second to ten years.
func (p *Pool) Follow(ctx context.Context, id string, revision uint64, ttl time.Duration, opts ...FollowerOption) error {
	if len(opts) > 0 {
		if err := p.putFollower(ctx, id, revision, ttl, opts[len(opts)-1].report); !errors.Is(err, ErrTooLarge) {
			return err
		}
	}
	return p.putFollower(ctx, id, revision, ttl, FollowerReport{})
}

func (p *Pool) putFollower(ctx context.Context, id string, revision uint64, ttl time.Duration, report FollowerReport) error {
	r := p.request("follow "+quoteShort(id)+" of", http.MethodPut, "/followers/"+escaped(id))
	// A retry that arrives after a later call is harmless, because it claims an older revision.
	r.write, r.idempotent = true, true
	if e := checkTTL(r.op, ttl); e != nil {
		return e
	}
	r.setJSON(struct {
		Revision uint64 `json:"revision"`
		FollowerReport
		TTL string `json:"ttl"`
	}{revision, report, roundTTL(ttl).String()})
	expectJSON(r, "id", func(j *apijson.Follower) bool { return j.ID == id })
	return p.do(ctx, r)
}

// Unfollow removes a follower, so that drains no longer wait for it. Like [Lock.Unlock], it works even if ctx
// has ended.
func (p *Pool) Unfollow(ctx context.Context, id string) error {
	r := p.request("unfollow "+quoteShort(id)+" of", http.MethodDelete, "/followers/"+escaped(id))
	r.write, r.idempotent = true, true
	expectJSON(r, "deleted", func(j *apijson.Counted) bool { return j.Deleted != nil })
	return p.c.release(ctx, func(ctx context.Context) error { return p.do(ctx, r) })
}
