package request

import (
	"net/http"

	"trivet/internal/trivetpb"
)

// Put parses the options of a put from the query and headers into put. The caller sets the key and value.
func Put(put *trivetpb.PutOp, q *Query, h http.Header) (p *trivetpb.Problem) {
	if put.Precondition, p = Precondition(h); p != nil {
		return p
	}
	if put.Lease, p = q.lease(); p != nil {
		return p
	}
	if put.TtlMs, p = q.ttl("ttl"); p != nil {
		return p
	}
	if put.TtlMs != 0 && q.Has("lease") {
		return Invalid("lease and ttl are mutually exclusive")
	}
	if put.KeepLease, p = q.Bool("keep_lease"); p != nil {
		return p
	}
	if put.KeepLease && q.Has("lease", "ttl") {
		return Invalid("keep_lease cannot be used with lease or ttl")
	}
	if put.ExpiresAtMs, p = q.deadline("expires_at"); p != nil {
		return p
	}
	if put.ExpiresAtMs != 0 && (put.KeepLease || q.Has("lease")) {
		return Invalid("expires_at cannot be used with lease or keep_lease")
	}
	if put.TtlPauses, p = q.Bool("ttl_pauses"); p != nil {
		return p
	}
	if put.TtlPauses && (put.TtlMs == 0 || put.ExpiresAtMs != 0) {
		return Invalid("ttl_pauses needs a ttl, and cannot be used with expires_at")
	}
	if put.TtlEndsAtMs, p = q.deadline("ttl_ends_at"); p != nil {
		return p
	}
	if put.Evictable, p = q.Bool("evictable"); p != nil {
		return p
	}
	if put.Prev, p = q.Bool("prev"); p != nil {
		return p
	}
	return nil
}

// Delete parses the deletion of a key.
func Delete(key string, q *Query, h http.Header) (_ *trivetpb.DeleteOp, p *trivetpb.Problem) {
	del := &trivetpb.DeleteOp{Key: []byte(key)}
	if del.Precondition, p = Precondition(h); p != nil {
		return nil, p
	}
	if del.Precondition.GetKind() == trivetpb.Precondition_ABSENT {
		return nil, Invalid("If-None-Match cannot be used with DELETE")
	}
	if del.Prev, p = q.Bool("prev"); p != nil {
		return nil, p
	}
	return del, nil
}

// AddOrTouch parses a POST to a key.
func AddOrTouch(key string, q *Query, h http.Header) (*trivetpb.Op, *trivetpb.Problem) {
	if p := NoPrecondition(h); p != nil {
		return nil, p
	}
	touch, p := q.Bool("touch")
	if p != nil {
		return nil, p
	}
	op := &trivetpb.Op{}
	if touch {
		if q.Has("add", "min", "max") {
			return nil, Invalid("touch cannot be used with add, min or max")
		}
		ttl, p := q.ttl("ttl")
		if p != nil {
			return nil, p
		}
		op.Op = &trivetpb.Op_Touch{Touch: &trivetpb.TouchOp{Key: []byte(key), TtlMs: ttl}}
	} else {
		add, p := parseAdd(q, key)
		if p != nil {
			return nil, p
		}
		op.Op = &trivetpb.Op_Add{Add: add}
	}
	return op, nil
}

func parseAdd(q *Query, key string) (*trivetpb.AddOp, *trivetpb.Problem) {
	delta, p := q.int64("add")
	if p != nil {
		return nil, p
	}
	if delta == nil {
		return nil, Invalid("parameter add is missing (a value is written with PUT)")
	}
	add := &trivetpb.AddOp{Key: []byte(key), Delta: *delta}
	if add.Min, p = q.int64("min"); p != nil {
		return nil, p
	}
	if add.Max, p = q.int64("max"); p != nil {
		return nil, p
	}
	add.TtlMs, p = q.ttl("ttl")
	return add, p
}
