package request

import (
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

var advanceFields = []string{"at_least"}

// Advance decodes the lowest revision to jump to.
func Advance(body Body) (atLeast uint64, p *trivetpb.Problem) {
	_, p = body.decode(SmallDocumentBytes, form{advanceFields, strictjson.Fields(), func(d *decoder, _ int) (err *strictjson.Error) {
		atLeast, err = d.Uint(MaxNumber)
		return err
	}})
	return atLeast, p
}

var compactFields = []string{"revision"}

// Compact decodes a compaction.
func Compact(body Body) (*trivetpb.Compact, *trivetpb.Problem) {
	compact := &trivetpb.Compact{}
	_, p := body.decode(SmallDocumentBytes, form{compactFields, strictjson.Fields(0), func(d *decoder, _ int) (err *strictjson.Error) {
		compact.Revision, err = d.revision()
		return err
	}})
	return compact, p
}

// The indexes in freeFields.
const (
	freeName = iota
	freeLeases
)

var freeFields = []string{freeName: "name", freeLeases: "leases"}

// Free decodes the token name whose resources are to be freed, and whether its leases are included.
func Free(body Body) (name string, leases bool, p *trivetpb.Problem) {
	_, p = body.decode(SmallDocumentBytes, form{freeFields, strictjson.Fields(freeName), func(d *decoder, place int) (err *strictjson.Error) {
		if place == freeName {
			name, err = d.Text()
		} else {
			leases, err = d.Bool()
		}
		return err
	}})
	if p == nil && name == "" {
		p = Invalid("field name must be a token name")
	}
	return name, leases, p
}

var quotaFields = []string{"limit_bytes", "indexes"}

// Quota decodes the body of a request that sets a quota. The caller sets the prefix.
func Quota(body Body) (*trivetpb.QuotaSet, *trivetpb.Problem) {
	set := &trivetpb.QuotaSet{}
	_, p := body.decode(SmallDocumentBytes, form{quotaFields, strictjson.Fields(0), func(d *decoder, place int) (err *strictjson.Error) {
		if quotaFields[place] == "indexes" {
			set.Indexes = new(bool)
			*set.Indexes, err = d.Bool()
		} else if set.LimitBytes, err = d.Uint(MaxNumber); err == nil && set.LimitBytes == 0 {
			err = d.Fail("must be positive; DELETE removes a quota")
		}
		return err
	}})
	return set, p
}
