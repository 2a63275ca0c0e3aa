package httpapi

import (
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

// readSmall reads the body of a call that takes the known fields and requires the needed ones. An
// empty body counts as an empty document.
func (c *call) readSmall(known, needed strictjson.FieldSet) (v smallDocument, p *trivetpb.Problem) {
	_, p = c.readForm(smallDocumentBytes, v.form().only(known, needed))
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

// noBody refuses a body and conditional headers, for calls that take neither.
func (c *call) noBody() *trivetpb.Problem {
	if c.hasBody() {
		return badRequest("this call takes no body")
	}
	return noPrecondition(c.r.Header)
}
