package request

import (
	"math"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

// Decoding of the fields specific to a range operation. Its bounds are decoded in ops.go.

var rangeSorts = map[string]trivetpb.RangeOp_Sort{
	"key":             trivetpb.RangeOp_KEY,
	"version":         trivetpb.RangeOp_VERSION,
	"create_revision": trivetpb.RangeOp_CREATE_REVISION,
	"mod_revision":    trivetpb.RangeOp_MOD_REVISION,
	"value":           trivetpb.RangeOp_VALUE,
}

// rangeOrders maps each order to whether it is descending.
var rangeOrders = map[string]bool{"asc": false, "desc": true}

// decodeRangeField decodes a field that only ranges have.
func (d *decoder) decodeRangeField(place int, op *trivetpb.RangeOp) (err *strictjson.Error) {
	switch place {
	case fieldLimit:
		var limit uint64
		limit, err = d.Uint(math.MaxUint32)
		op.Limit = uint32(limit)
	case fieldAll:
		op.All, err = d.Bool()
	case fieldKeysOnly:
		op.KeysOnly, err = d.Bool()
	case fieldCountOnly:
		op.CountOnly, err = d.Bool()
	case fieldSort:
		op.Sort, err = named(d, rangeSorts, "key, version, create_revision, mod_revision or value")
	case fieldOrder:
		op.Descending, err = named(d, rangeOrders, "asc or desc")
	case fieldRevision:
		op.Revision, err = d.revision()
	case fieldMinModRevision:
		op.MinModRevision, err = d.revision()
	case fieldMaxModRevision:
		op.MaxModRevision, err = d.revision()
	case fieldMinCreateRevision:
		op.MinCreateRevision, err = d.revision()
	case fieldMaxCreateRevision:
		op.MaxCreateRevision, err = d.revision()
	}
	return err
}

// itemOptionFields are the fields that filter or sort a range's items, or lift the limit on their number. They
// are rejected with count_only, which would ignore them.
var itemOptionFields = strictjson.Fields(fieldAll, fieldSort, fieldOrder,
	fieldMinModRevision, fieldMaxModRevision, fieldMinCreateRevision, fieldMaxCreateRevision)

// buildRange returns the range operation, or an error text if fields are missing or conflict.
func (v *opValues) buildRange(seen strictjson.FieldSet) (*trivetpb.Op, string) {
	op := v.rangeOp()
	var wrong string
	if op.Range, wrong = v.keyRange(seen); wrong != "" {
		return nil, wrong
	}
	switch stray := seen & itemOptionFields; {
	case op.CountOnly && stray != 0:
		return nil, "field " + stray.First(opFields) + " cannot be used with count_only, which counts all keys of the range"
	case op.All && op.Limit != 0:
		return nil, "fields limit and all are mutually exclusive"
	case op.MaxModRevision != 0 && op.MinModRevision > op.MaxModRevision:
		return nil, "min_mod_revision is above max_mod_revision"
	case op.MaxCreateRevision != 0 && op.MinCreateRevision > op.MaxCreateRevision:
		return nil, "min_create_revision is above max_create_revision"
	}
	return &trivetpb.Op{Op: &trivetpb.Op_Range{Range: op}}, ""
}

// rangeOp returns the RangeOp that fields are decoded into, allocating it on first use.
func (v *opValues) rangeOp() *trivetpb.RangeOp {
	if v.ranged == nil {
		v.ranged = &trivetpb.RangeOp{}
	}
	return v.ranged
}
