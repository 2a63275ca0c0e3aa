package httpapi

import (
	"fmt"
	"strconv"
	"strings"

	"trivet/httpapi/internal/strictjson"
	"trivet/trivetpb"
)

// The ids of leases that were granted through etcd's API, or copied from etcd, can have all 64 bits.
// JavaScript and jq round such a number, and since etcd's ids lie close together, the result may be the
// id of another lease. So they are accepted only in hexadecimal, which no rounding has touched.

// leaseIDForms says in a refusal what parseLeaseID accepts.
var leaseIDForms = fmt.Sprintf("a whole number up to %d, or 0x and up to 16 hexadecimal digits", uint64(maxNumber))

// parseLeaseID parses the id of a lease in a path or a query. 0 is no lease.
func parseLeaseID(text string) (uint64, bool) {
	if id, ok := parseHexID(text); ok {
		return id, true
	}
	id, ok := parseDigits(text)
	return id, ok && id <= maxNumber
}

func parseHexID(text string) (uint64, bool) {
	digits, ok := strings.CutPrefix(text, "0x")
	if !ok || len(digits) > 16 {
		return 0, false
	}
	id, err := strconv.ParseUint(digits, 16, 64)
	return id, err == nil
}

// parsePathLease parses the ID of a lease in a path.
func parsePathLease(text string) (uint64, *trivetpb.Problem) {
	id, ok := parseLeaseID(text)
	if !ok || id == 0 {
		return 0, badRequest("the path must end in a nonzero lease ID: %s", leaseIDForms)
	}
	return id, nil
}

// lease returns the parameter lease, 0 if it is not given.
func (q *query) lease() (uint64, *trivetpb.Problem) {
	text, given := q.get("lease")
	if !given {
		return 0, nil
	}
	id, ok := parseLeaseID(text)
	if !ok {
		return 0, badRequest("parameter lease must be %s", leaseIDForms)
	}
	return id, nil
}

// leaseID decodes the id of a lease: a number, or a string in hexadecimal.
func (d *decoder) leaseID() (uint64, *strictjson.Error) {
	quoted := d.SkipSpace() == '"'
	at := d.Pos
	if !quoted {
		if id, err := d.Uint(maxNumber); err == nil {
			return id, nil
		}
	} else if raw, err := d.Raw(); err == nil {
		if id, ok := parseHexID(string(raw)); ok {
			return id, nil
		}
	}
	d.Pos = at
	return 0, d.Fail(`must be an integer from 0 to %d, or a lease's id in hexadecimal, such as "0x694d77aa9e38260f"`, uint64(maxNumber))
}
