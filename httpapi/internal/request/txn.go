package request

import (
	"slices"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// The indexes in txnFields.
const (
	txnIf = iota
	txnThen
	txnElse
	txnGuard
)

var txnFields = []string{txnIf: "if", txnThen: "then", txnElse: "else", txnGuard: "guard"}

// Txn decodes a document that is a txn, with its guards.
func Txn(data []byte) (*trivetpb.TxnOp, []*trivetpb.Guard, *trivetpb.Problem) {
	d := newDecoder(data)
	txn := &trivetpb.TxnOp{}
	var guards []*trivetpb.Guard
	_, err := d.Object(txnFields, func(place int) (err *strictjson.Error) {
		if place == txnGuard {
			guards, err = d.decodeGuards()
			return err
		}
		return d.decodeTxnField(fieldIf+place, txn)
	})
	if err == nil {
		err = d.End()
	}
	if err != nil {
		return nil, nil, located(err)
	}
	return txn, guards, nil
}

// located returns the problem of a txn that cannot be decoded, with the comparison or operation that is at fault.
func located(err *strictjson.Error) *trivetpb.Problem {
	p := err.Problem()
	if err.Refused != nil { // a limit of the whole document
		return p
	}
	for list, i := range err.Elements {
		if slices.Contains(txnFields[:txnGuard], list) {
			p.Locate(list, i, nil)
		}
	}
	return p
}

// decodeTxnField decodes `if`, `then` or `else`, for a txn that is a document or an operation. If a list is too
// long, it keeps only enough of it for store.Check to notice.
//
// Nesting is limited, because decoding is recursive and a stack overflow would kill the process.
func (d *decoder) decodeTxnField(place int, txn *trivetpb.TxnOp) *strictjson.Error {
	if d.depth == store.MaxTxnDepth {
		return d.Fail("transactions may be nested at most %d deep", store.MaxTxnDepth)
	}
	d.depth++
	defer func() { d.depth-- }()
	if place == fieldIf {
		return d.Array(func() *strictjson.Error {
			cmp, err := d.decodeCompare()
			if len(txn.If) <= MaxTxnOps {
				txn.If = append(txn.If, cmp)
			}
			return err
		})
	}
	ops := &txn.Then
	if place == fieldElse {
		ops = &txn.Else
	}
	return d.Array(func() *strictjson.Error {
		op, err := d.decodeOp(nil)
		if len(*ops) <= MaxTxnOps {
			*ops = append(*ops, op)
		}
		return err
	})
}

// The indexes in cmpFields.
const (
	cmpKey = iota
	cmpKey64
	cmpPrefix
	cmpPrefix64
	cmpTarget
	cmpOp
	cmpNumber
	cmpValue
	cmpValue64
	cmpJSON
	cmpField
	cmpUnchanged
	cmpWhere
)

var cmpFields = []string{
	cmpKey: "key", cmpKey64: "key64", cmpPrefix: "prefix", cmpPrefix64: "prefix64",
	cmpTarget: "target", cmpOp: "op", cmpNumber: "number", cmpValue: "value", cmpValue64: "value64",
	cmpJSON: "json", cmpField: "field", cmpUnchanged: "unchanged", cmpWhere: "where",
}

var cmpTargets = map[string]trivetpb.Compare_Target{
	"value":           trivetpb.Compare_VALUE,
	"version":         trivetpb.Compare_VERSION,
	"create_revision": trivetpb.Compare_CREATE_REVISION,
	"mod_revision":    trivetpb.Compare_MOD_REVISION,
	"lease":           trivetpb.Compare_LEASE,
	"field":           trivetpb.Compare_FIELD,
	"time":            trivetpb.Compare_TIME,
}

var cmpRelations = map[string]trivetpb.Compare_Relation{
	"==": trivetpb.Compare_EQUAL,
	"!=": trivetpb.Compare_NOT_EQUAL,
	"<":  trivetpb.Compare_LESS,
	"<=": trivetpb.Compare_LESS_OR_EQUAL,
	">":  trivetpb.Compare_GREATER,
	">=": trivetpb.Compare_GREATER_OR_EQUAL,

	"is_null":     trivetpb.Compare_IS_NULL,
	"is_not_null": trivetpb.Compare_IS_NOT_NULL,

	"in":       trivetpb.Compare_IN,
	"prefix":   trivetpb.Compare_PREFIX,
	"contains": trivetpb.Compare_CONTAINS,
}

const cmpRelationNames = "==, !=, <, <=, >, >=, in, prefix, contains, is_null or is_not_null"

// decodeCompare decodes one comparison. The target, op and operand have no defaults, because a default could
// hide a typo. is_null and is_not_null need no operand.
func (d *decoder) decodeCompare() (*trivetpb.Compare, *strictjson.Error) {
	if err := d.countElement(); err != nil {
		return nil, err
	}
	at := d.Pos
	cmp, hexadecimal := &trivetpb.Compare{}, false
	var document []byte
	var check *trivetpb.Compare
	seen, err := d.Object(cmpFields, func(place int) (err *strictjson.Error) {
		switch place {
		case cmpKey:
			cmp.Key, err = d.bytes(fieldKey)
		case cmpKey64:
			cmp.Key, err = d.bytes(fieldKey64)
		case cmpPrefix, cmpPrefix64:
			var prefix []byte
			if prefix, err = d.bytes(fieldPrefix + place - cmpPrefix); err == nil {
				cmp.Range = store.PrefixRange(prefix)
			}
		case cmpTarget:
			cmp.Target, err = named(d, cmpTargets, "value, version, create_revision, mod_revision, lease, field or time")
		case cmpOp:
			cmp.Relation, err = named(d, cmpRelations, cmpRelationNames)
		case cmpNumber:
			if hexadecimal = d.SkipSpace() == '"'; hexadecimal || cmp.Target == trivetpb.Compare_LEASE {
				cmp.Number, err = d.leaseID()
			} else {
				cmp.Number, err = d.Uint(MaxNumber)
			}
		case cmpValue:
			cmp.Value, err = d.bytes(fieldValue)
		case cmpValue64:
			cmp.Value, err = d.bytes(fieldValue64)
		case cmpJSON:
			document, err = d.document()
		case cmpField:
			cmp.Field, err = d.Text()
		case cmpWhere:
			cmp.Where, err = d.where()
		case cmpUnchanged:
			var text string
			if text, err = d.Text(); err == nil {
				if check = trivetpb.ParseCheck(text); check == nil {
					err = d.Fail(`must be the "check" of a query or a listing that asked for one`)
				}
			}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if seen == strictjson.Fields(cmpUnchanged) {
		return check, nil
	}
	if isNull(document) && !needsDocument(cmp, seen) {
		seen &^= strictjson.Fields(cmpJSON)
	} else if document != nil {
		cmp.Value = document
	}
	text := compareFault(cmp, seen)
	if text == "" && hexadecimal && cmp.Target != trivetpb.Compare_LEASE {
		text = "field number must be an integer, unless the target is lease"
	}
	if text != "" {
		d.Pos = at
		d.SkipSpace()
		return nil, d.Fail("%s", text)
	}
	return cmp, nil
}

// needsDocument reports whether the comparison must take its operand from the "json" field, in which case a
// null there is a value rather than an absent field.
func needsDocument(cmp *trivetpb.Compare, seen strictjson.FieldSet) bool {
	switch cmp.Target {
	case trivetpb.Compare_VALUE:
		return seen&strictjson.Fields(cmpValue, cmpValue64, cmpWhere) == 0
	case trivetpb.Compare_FIELD, trivetpb.Compare_TIME:
		return !testsNull(cmp.Relation)
	}
	return false
}

// compareFault describes an invalid combination of fields, or returns "".
func compareFault(cmp *trivetpb.Compare, seen strictjson.FieldSet) string {
	number, value := seen&strictjson.Fields(cmpNumber), seen&strictjson.Fields(cmpValue, cmpValue64, cmpJSON)
	ofValue := cmp.Target == trivetpb.Compare_VALUE
	switch which := seen & strictjson.Fields(cmpKey, cmpKey64, cmpPrefix, cmpPrefix64); {
	case seen.Has(cmpUnchanged):
		return "field unchanged cannot be combined with other fields: give each comparison its own object"
	case which == 0:
		return "field key or prefix is missing"
	case which&(which-1) != 0:
		return "key, key64, prefix and prefix64 are mutually exclusive"
	case seen.Has(cmpWhere) && seen&^strictjson.Fields(cmpKey, cmpKey64, cmpWhere) != 0:
		return "field where can be combined only with key or key64"
	case seen.Has(cmpWhere):
		return ""
	case !seen.Has(cmpTarget):
		return "field target is missing"
	case !seen.Has(cmpOp):
		return "field op is missing"
	case cmp.Target == trivetpb.Compare_FIELD, cmp.Target == trivetpb.Compare_TIME:
		return fieldCompareFault(seen, testsNull(cmp.Relation))
	case testsNull(cmp.Relation):
		return "is_null and is_not_null require target field"
	case seen.Has(cmpField):
		return `field "field" requires target field`
	case ofValue && number != 0:
		return "field number cannot be used with target value"
	case !ofValue && value != 0:
		return "field value cannot be used with a target that is a number"
	case ofValue && value == 0:
		return "field value is missing"
	case ofValue && value&(value-1) != 0 && seen.Has(cmpJSON):
		return "fields value, value64 and json are mutually exclusive"
	case ofValue && value&(value-1) != 0:
		return "fields value and value64 are mutually exclusive"
	case !ofValue && number == 0:
		return "field number is missing"
	}
	return ""
}

// fieldCompareFault is compareFault for the targets field and time.
func fieldCompareFault(seen strictjson.FieldSet, testsNull bool) string {
	switch stray := seen & strictjson.Fields(cmpNumber, cmpValue, cmpValue64); {
	case stray != 0:
		return "field " + stray.First(cmpFields) + " cannot be used with target field: give the operand as json"
	case !seen.Has(cmpField):
		return `field "field" is missing: give a JSON Pointer such as "/price", or "" for the whole value`
	case !seen.Has(cmpJSON) && !testsNull:
		return "field json is missing"
	}
	return ""
}
