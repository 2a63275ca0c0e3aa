package request

import (
	"encoding/base64"
	"math"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// indexQueryBytes is the maximum body size of an index query. It has room for store.MaxInValues values of 1
// KiB.
const indexQueryBytes = 1 << 20

// The indexes in indexQueryFields.
const (
	queryEqual = iota
	queryStart
	queryEnd
	queryReverse
	queryLimit
	queryAfter
	queryIn
	queryOffset
	queryCount
	queryStartAfter
	queryEndAt
	queryPrefix
	queryCheck
	queryWhere
	queryTimes
)

var indexQueryFields = []string{
	queryEqual: "equal", queryStart: "start", queryEnd: "end", queryReverse: "reverse", queryLimit: "limit", queryAfter: "after",
	queryIn: "in", queryOffset: "offset", queryCount: "count", queryStartAfter: "start_after", queryEndAt: "end_at", queryPrefix: "prefix",
	queryCheck: "check", queryWhere: "where", queryTimes: "times",
}

// queryFilters refuse null, because a query without them returns every document.
var queryFilters = []string{"equal", "in", "prefix", "where"}

// IndexQuery is a store.IndexQuery plus the option that adds a count to the response.
type IndexQuery struct {
	store.IndexQuery
	Count bool
}

// ParseIndexQuery decodes a query.
func ParseIndexQuery(body Body) (q IndexQuery, p *trivetpb.Problem) {
	seen, p := body.decode(indexQueryBytes, form{fields: indexQueryFields, read: func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case queryEqual:
			q.Equal, err = d.queryValues()
		case queryIn:
			q.In, err = d.queryValues()
		case queryWhere:
			q.Where, err = d.where()
		case queryTimes:
			q.Times, err = d.fieldPositions()
		case queryOffset:
			q.Offset, err = d.Uint(math.MaxInt64)
		case queryCount:
			q.Count, err = d.Bool()
		case queryCheck:
			q.Check, err = d.Bool()
		case queryStart:
			q.Start, err = d.document()
		case queryEnd:
			q.End, err = d.document()
		case queryStartAfter:
			q.StartAfter, err = d.document()
		case queryEndAt:
			q.EndAt, err = d.document()
		case queryPrefix:
			q.Prefix, err = d.document()
		case queryReverse:
			q.Reverse, err = d.Bool()
		case queryLimit:
			var limit uint64
			limit, err = d.Uint(MaxLimit)
			q.Limit = int(limit)
		case queryAfter:
			q.After, err = d.position()
		}
		return err
	}}, queryFilters...)
	if q.NoCount = !q.Count; p == nil && seen.Has(queryLimit) && q.Limit == 0 {
		if !q.Count {
			return q, Invalid("limit: must be an integer from 1 to %d, or 0 together with count", MaxLimit)
		}
		q.CountOnly, q.Limit = true, 1 // a limit of 0 would reserve memory for the default
	}
	return q, p
}

// queryValues decodes an array of values. The result is not nil.
func (d *decoder) queryValues() ([][]byte, *strictjson.Error) {
	values := [][]byte{}
	err := d.Array(func() *strictjson.Error {
		if len(values) == store.MaxInValues {
			return d.Fail("exceeds the maximum of %d values", store.MaxInValues)
		}
		value, err := d.document()
		values = append(values, value)
		return err
	})
	return values, err
}

// maxFieldPositions is more than the number of fields in any index.
const maxFieldPositions = 16

// fieldPositions decodes an array of positions among an index's fields.
func (d *decoder) fieldPositions() (positions []int, _ *strictjson.Error) {
	err := d.Array(func() *strictjson.Error {
		if len(positions) == maxFieldPositions {
			return d.Fail("exceeds the maximum of %d positions", maxFieldPositions)
		}
		position, err := d.Uint(maxFieldPositions)
		positions = append(positions, int(position))
		return err
	})
	return positions, err
}

// position decodes a pagination cursor, the "next" value of the previous page. An empty string yields nil,
// which selects the first page.
func (d *decoder) position() ([]byte, *strictjson.Error) {
	text, err := d.Raw()
	if err != nil || len(text) == 0 {
		return nil, err
	}
	position, malformed := base64.RawURLEncoding.Strict().AppendDecode(nil, text)
	if malformed != nil {
		return nil, d.Fail("is invalid: use the next value of the previous page")
	}
	return position, nil
}
