package request

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// SmallDocumentBytes limits request bodies with only a few short fields, such as those for leases, locks and
// sessions. A lock owner of maximum length fits, however its characters are escaped.
const SmallDocumentBytes = 16 << 10

// maxOwnerBytes is the maximum length of a lock's owner string.
const maxOwnerBytes = store.MaxOwnerBytes

// lockFields are the fields that only an acquisition takes.
type lockFields struct {
	Wait      *onlyNull `json:"wait"`
	Owner     *onlyNull `json:"owner"`
	Continues *onlyNull `json:"continues"`
}

type grantDocument struct {
	apijson.Grant
	lockFields
}

// LeaseGrant decodes a new lease.
func LeaseGrant(body Body) (*trivetpb.LeaseGrant, *trivetpb.Problem) {
	var doc grantDocument
	v := body.unmarshal(SmallDocumentBytes, &doc)
	v.require("ttl", doc.TTL != nil)
	grant := &trivetpb.LeaseGrant{TtlMs: v.duration("ttl", doc.TTL, minTTL, maxTTL)}
	return grant, v.problem
}

// SessionOpen decodes a new session.
func SessionOpen(body Body) (*trivetpb.SessionOpen, *trivetpb.Problem) {
	var doc grantDocument
	v := body.unmarshal(SmallDocumentBytes, &doc)
	ttlMS := v.duration("ttl", doc.TTL, minTTL, store.MaxSessionTTLMS*time.Millisecond)
	return &trivetpb.SessionOpen{TtlMs: cmp.Or(ttlMS, uint64(defaultSessionTTL/time.Millisecond))}, v.problem
}

// LockAcquire decodes a request for a lock.
func LockAcquire(name []byte, body Body) (*trivetpb.LockAcquire, *trivetpb.Problem) {
	var doc struct {
		apijson.Acquire
		Token *onlyNull `json:"token"`
	}
	v := body.unmarshal(SmallDocumentBytes, &doc)
	acquire := &trivetpb.LockAcquire{
		Name: name, TtlMs: cmp.Or(v.duration("ttl", doc.TTL, minTTL, maxTTL), uint64(defaultLockTTL/time.Millisecond)),
		WaitMs: v.duration("wait", doc.Wait, 0, maxLockWait), Owner: doc.Owner,
	}
	v.check(len(doc.Owner) <= maxOwnerBytes, "owner: has %d bytes; the maximum is %d", len(doc.Owner), maxOwnerBytes)
	if doc.Continues != nil {
		v.check(checkIdempotencyKey(*doc.Continues) == nil, "continues: must be the Idempotency-Key of an earlier request")
		v.check(acquire.WaitMs > 0, "field continues requires wait")
		acquire.Continues = []byte(*doc.Continues)
	}
	return acquire, v.problem
}

// LockKeepAlive decodes the renewal of a lock.
func LockKeepAlive(name []byte, body Body) (*trivetpb.LockKeepAlive, *trivetpb.Problem) {
	var doc struct {
		apijson.LockRenewal
		lockFields
		TTL *onlyNull `json:"ttl"`
	}
	v := body.unmarshal(SmallDocumentBytes, &doc)
	v.require("token", doc.Token != nil)
	keep := &trivetpb.LockKeepAlive{Name: name, Token: v.token("token", doc.Token)}
	return keep, v.problem
}

// Lease IDs from etcd's API or from an etcd import can use all 64 bits. JavaScript and jq round such numbers,
// and because etcd's IDs are close together, the result may identify another lease. Large IDs are therefore
// accepted only in hexadecimal.

// leaseIDForms describes, for error messages, what parseLeaseID accepts.
var leaseIDForms = fmt.Sprintf("a whole number up to %d, or 0x and up to 16 hexadecimal digits", uint64(MaxNumber))

// parseLeaseID parses a lease ID in a path or a query. It accepts 0, which means no lease.
func parseLeaseID(text string) (uint64, bool) {
	if id, ok := parseHexID(text); ok {
		return id, true
	}
	id, ok := ParseDigits(text)
	return id, ok && id <= MaxNumber
}

func parseHexID(text string) (uint64, bool) {
	digits, ok := strings.CutPrefix(text, "0x")
	if !ok || len(digits) > 16 {
		return 0, false
	}
	id, err := strconv.ParseUint(digits, 16, 64)
	return id, err == nil
}

// LeaseID parses the ID of a lease in a path.
func LeaseID(text string) (uint64, *trivetpb.Problem) {
	id, ok := parseLeaseID(text)
	if !ok || id == 0 {
		return 0, Invalid("the path must end in a nonzero lease ID: %s", leaseIDForms)
	}
	return id, nil
}

// lease returns the value of ?lease=, or 0 if it is absent.
func (q *Query) lease() (uint64, *trivetpb.Problem) {
	text, given := q.Get("lease")
	if !given {
		return 0, nil
	}
	id, ok := parseLeaseID(text)
	if !ok {
		return 0, Invalid("parameter lease must be %s", leaseIDForms)
	}
	return id, nil
}

// leaseID decodes the id of a lease: a number, or a string in hexadecimal.
func (d *decoder) leaseID() (uint64, *strictjson.Error) {
	quoted := d.SkipSpace() == '"'
	at := d.Pos
	if !quoted {
		if id, err := d.Uint(MaxNumber); err == nil {
			return id, nil
		}
	} else if raw, err := d.Raw(); err == nil {
		if id, ok := parseHexID(string(raw)); ok {
			return id, nil
		}
	}
	d.Pos = at
	return 0, d.Fail(`must be an integer from 0 to %d, or a lease's id in hexadecimal, such as "0x694d77aa9e38260f"`, uint64(MaxNumber))
}
