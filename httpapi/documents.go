package httpapi

import (
	"cmp"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/store"
	"trivet/trivetpb"
)

// The documents of leases, locks and sessions have few fields, so they share one decoder. Each call
// passes the set of fields that it takes.

// smallDocumentBytes is the longest such document. An owner of maximal length fits, however its
// characters are escaped.
const smallDocumentBytes = 16 << 10

// maxOwnerBytes is the longest owner of a lock.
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

// decodeSmall decodes a body that takes the known fields and requires the needed ones.
func decodeSmall(body jsonBody, known, needed strictjson.FieldSet) (v smallDocument, p *trivetpb.Problem) {
	_, p = body.decode(smallDocumentBytes, v.form().only(known, needed))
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
			if v.token, err = d.Uint(maxNumber); err == nil && v.token == 0 {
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

// decodeLeaseGrant decodes a new lease.
func decodeLeaseGrant(body jsonBody) (*trivetpb.LeaseGrant, *trivetpb.Problem) {
	v, p := decodeSmall(body, strictjson.Fields(smallTTL), strictjson.Fields(smallTTL))
	return &trivetpb.LeaseGrant{TtlMs: v.ttlMS}, p
}

// decodeSessionOpen decodes a new session.
func decodeSessionOpen(body jsonBody) (*trivetpb.SessionOpen, *trivetpb.Problem) {
	v, p := decodeSmall(body, strictjson.Fields(smallTTL), 0)
	if p == nil && v.ttlMS > store.MaxSessionTTLMS {
		p = badRequest("ttl: must be from %s to %s", inWords(minTTL), inWords(store.MaxSessionTTLMS*time.Millisecond))
	}
	return &trivetpb.SessionOpen{TtlMs: cmp.Or(v.ttlMS, uint64(defaultSessionTTL/time.Millisecond))}, p
}

// decodeLockAcquire decodes a request for a lock.
func decodeLockAcquire(name []byte, body jsonBody) (*trivetpb.LockAcquire, *trivetpb.Problem) {
	v, p := decodeSmall(body, strictjson.Fields(smallTTL, smallWait, smallOwner, smallContinues), 0)
	if p != nil {
		return nil, p
	}
	acquire := &trivetpb.LockAcquire{Name: name, TtlMs: cmp.Or(v.ttlMS, uint64(defaultLockTTL/time.Millisecond)), WaitMs: v.waitMS, Owner: v.owner}
	if v.continues != "" {
		if v.waitMS == 0 {
			return nil, badRequest("field continues requires wait")
		}
		acquire.Continues = []byte(v.continues)
	}
	return acquire, nil
}

// decodeLockKeepAlive decodes the renewal of a lock.
func decodeLockKeepAlive(name []byte, body jsonBody) (*trivetpb.LockKeepAlive, *trivetpb.Problem) {
	v, p := decodeSmall(body, strictjson.Fields(smallToken), strictjson.Fields(smallToken))
	return &trivetpb.LockKeepAlive{Name: name, Token: v.token}, p
}
