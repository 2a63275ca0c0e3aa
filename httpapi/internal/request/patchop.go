package request

import (
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

// The indexes in incrementFields.
const (
	incrementField = iota
	incrementDelta
	incrementMin
	incrementMax
)

var incrementFields = []string{incrementField: "field", incrementDelta: "delta", incrementMin: "min", incrementMax: "max"}

// decodeIncrements decodes the "add" array of a patch operation.
func (d *decoder) decodeIncrements() (all []*trivetpb.Increment, _ *strictjson.Error) {
	err := d.Array(func() *strictjson.Error {
		if err := d.countElement(); err != nil {
			return err
		}
		inc := &trivetpb.Increment{}
		all = append(all, inc)
		return d.objectWith(incrementFields, strictjson.Fields(incrementField, incrementDelta), func(place int) (err *strictjson.Error) {
			switch place {
			case incrementField:
				inc.Field, err = d.Text()
			case incrementDelta:
				inc.Delta, err = d.Int64()
			case incrementMin:
				inc.Min, err = d.bound()
			case incrementMax:
				inc.Max, err = d.bound()
			}
			return err
		})
	})
	return all, err
}

// bound decodes the min or max of a counter.
func (d *decoder) bound() (*int64, *strictjson.Error) {
	n, err := d.Int64()
	return &n, err
}

// buildPatch returns the operation, or says what is wrong with its fields.
func (v *opValues) buildPatch(seen strictjson.FieldSet, key []byte) (*trivetpb.Op, string) {
	if v.json == nil && len(v.increments) == 0 {
		return nil, "field json or add is missing"
	}
	pre, wrong := v.precondition(seen)
	return &trivetpb.Op{Op: &trivetpb.Op_Patch{Patch: &trivetpb.PatchOp{Key: key, Merge: v.json, Add: v.increments, Precondition: pre}}}, wrong
}

// MergePatch returns the JSON merge patch in a body, without copying it.
func MergePatch(body []byte) ([]byte, *trivetpb.Problem) {
	d := newDecoder(body)
	merge, err := d.document()
	if err == nil {
		err = d.End()
	}
	if err != nil {
		return nil, err.Problem()
	}
	return merge, nil
}
