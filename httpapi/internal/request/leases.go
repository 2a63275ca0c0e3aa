package request

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// Request bodies for leases, locks and sessions have few fields, so they share one decoder. Each endpoint
// passes the set of fields that it accepts.

// SmallDocumentBytes limits request bodies with only a few short fields, such as those for leases, locks and
// sessions. A lock owner of maximum length fits, however its characters are escaped.
const SmallDocumentBytes = 16 << 10

// maxOwnerBytes is the maximum length of a lock's owner string.
const maxOwnerBytes = store.MaxOwnerBytes

// The indexes in smallFields.
const (
	smallTTL = iota
	smallWait
	smallOwner
	smallToken
	smallContinues
)

var smallFields = []string{smallTTL: "ttl", smallWait: "wait", smallOwner: "owner", smallToken: "token", smallContinues: "continues"}

// smallDocument holds the decoded fields.
type smallDocument struct {
	// ttlMS is 0 if no ttl was given.
	ttlMS, waitMS uint64
	owner         string
	token         uint64
	continues     string
}

// decodeSmall decodes a body that may have the fields in known and must have those in needed.
func decodeSmall(body Body, known, needed strictjson.FieldSet) (v smallDocument, p *trivetpb.Problem) {
	_, p = body.decode(SmallDocumentBytes, v.form().only(known, needed))
	return v, p
}

// form returns the form that decodes into v.
func (v *smallDocument) form() form {
	return form{fields: smallFields, read: func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case smallTTL:
			v.ttlMS, err = d.duration(minTTL, maxTTL)
		case smallWait:
			v.waitMS, err = d.duration(0, maxLockWait)
		case smallOwner:
			if v.owner, err = d.Text(); err == nil && len(v.owner) > maxOwnerBytes {
				err = d.Fail("has %d bytes; the maximum is %d", len(v.owner), maxOwnerBytes)
			}
		case smallToken:
			if v.token, err = d.Uint(MaxNumber); err == nil && v.token == 0 {
				err = d.Fail("must be a positive token")
			}
		case smallContinues:
			if v.continues, err = d.Text(); err == nil && checkIdempotencyKey(v.continues) != nil {
				err = d.Fail("must be the Idempotency-Key of an earlier request")
			}
		}
		return err
	}}
}

// LeaseGrant decodes a new lease.
func LeaseGrant(body Body) (*trivetpb.LeaseGrant, *trivetpb.Problem) {
	v, p := decodeSmall(body, strictjson.Fields(smallTTL), strictjson.Fields(smallTTL))
	return &trivetpb.LeaseGrant{TtlMs: v.ttlMS}, p
}

// SessionOpen decodes a new session.
func SessionOpen(body Body) (*trivetpb.SessionOpen, *trivetpb.Problem) {
	v, p := decodeSmall(body, strictjson.Fields(smallTTL), 0)
	if p == nil && v.ttlMS > store.MaxSessionTTLMS {
		p = Invalid("ttl: must be from %s to %s", formatBound(minTTL), formatBound(store.MaxSessionTTLMS*time.Millisecond))
	}
	return &trivetpb.SessionOpen{TtlMs: cmp.Or(v.ttlMS, uint64(defaultSessionTTL/time.Millisecond))}, p
}

// LockAcquire decodes a request for a lock.
func LockAcquire(name []byte, body Body) (*trivetpb.LockAcquire, *trivetpb.Problem) {
	v, p := decodeSmall(body, strictjson.Fields(smallTTL, smallWait, smallOwner, smallContinues), 0)
	if p != nil {
		return nil, p
	}
	acquire := &trivetpb.LockAcquire{Name: name, TtlMs: cmp.Or(v.ttlMS, uint64(defaultLockTTL/time.Millisecond)), WaitMs: v.waitMS, Owner: v.owner}
	if v.continues != "" {
		if v.waitMS == 0 {
			return nil, Invalid("field continues requires wait")
		}
		acquire.Continues = []byte(v.continues)
	}
	return acquire, nil
}

// LockKeepAlive decodes the renewal of a lock.
func LockKeepAlive(name []byte, body Body) (*trivetpb.LockKeepAlive, *trivetpb.Problem) {
	v, p := decodeSmall(body, strictjson.Fields(smallToken), strictjson.Fields(smallToken))
	return &trivetpb.LockKeepAlive{Name: name, Token: v.token}, p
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
