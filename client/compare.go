package client

import (
	"encoding/json"

	"trivet/internal/trivetpb"
)

// Compare is a condition of a transaction. A missing key has no value, and its version, revisions
// and lease compare as 0.
type Compare struct {
	key    string
	prefix bool
	target string
	op     string
	number uint64
	value  []byte
	field  string
	// message replaces the other fields in the check of a query or list, and in the conditions of a bulk change.
	message *trivetpb.Compare
	// invalid is the error of a comparison that could not be built.
	invalid *Error
}

// NumberTarget selects a numeric attribute of a key for comparison. See VersionOf, ModRevisionOf,
// CreateRevisionOf and LeaseOf.
type NumberTarget struct {
	key    string
	prefix bool
	target string
}

// ValueTarget selects the value of a key for bytewise comparison. See ValueOf.
type ValueTarget struct {
	key    string
	prefix bool
}

// VersionOf selects a key's version, which is 0 if the key does not exist.
func VersionOf(key string) NumberTarget { return NumberTarget{key: key, target: "version"} }

// ModRevisionOf selects the revision at which a key was last modified.
func ModRevisionOf(key string) NumberTarget { return NumberTarget{key: key, target: "mod_revision"} }

// CreateRevisionOf selects the revision at which a key was created.
func CreateRevisionOf(key string) NumberTarget {
	return NumberTarget{key: key, target: "create_revision"}
}

// LeaseOf selects the ID of the lease that a key is attached to.
func LeaseOf(key string) NumberTarget { return NumberTarget{key: key, target: "lease"} }

// ValueOf selects a key's value. If the key does not exist, only NotEqual is true.
func ValueOf(key string) ValueTarget { return ValueTarget{key: key} }

// Absent returns a comparison that is true if the key does not exist.
func Absent(key string) Compare { return VersionOf(key).Equal(0) }

// Exists returns a comparison that is true if the key exists.
func Exists(key string) Compare { return VersionOf(key).Greater(0) }

// Unchanged returns a comparison that is true if the key has not been modified since item was read.
// An Item with only Key set represents a key that did not exist.
func Unchanged(item Item) Compare { return ModRevisionOf(item.Key).Equal(item.ModRevision) }

// OfPrefix treats the key as a prefix. The comparison is true if it is true for every matching key,
// or if no key matches.
func (t NumberTarget) OfPrefix() NumberTarget { t.prefix = true; return t }

// Equal returns a comparison that is true if the attribute equals n. The other relational methods
// are analogous.
func (t NumberTarget) Equal(n uint64) Compare          { return t.compare("==", n) }
func (t NumberTarget) NotEqual(n uint64) Compare       { return t.compare("!=", n) }
func (t NumberTarget) Less(n uint64) Compare           { return t.compare("<", n) }
func (t NumberTarget) LessOrEqual(n uint64) Compare    { return t.compare("<=", n) }
func (t NumberTarget) Greater(n uint64) Compare        { return t.compare(">", n) }
func (t NumberTarget) GreaterOrEqual(n uint64) Compare { return t.compare(">=", n) }

func (t NumberTarget) compare(op string, n uint64) Compare {
	return Compare{key: t.key, prefix: t.prefix, target: t.target, op: op, number: n}
}

// OfPrefix treats the key as a prefix. The comparison is true if it is true for every matching key,
// or if no key matches.
func (t ValueTarget) OfPrefix() ValueTarget { t.prefix = true; return t }

// Equal returns a comparison that is true if the value equals v. The other relational methods are
// analogous. The caller must not modify v until the transaction is committed.
func (t ValueTarget) Equal(v []byte) Compare          { return t.compare("==", v) }
func (t ValueTarget) NotEqual(v []byte) Compare       { return t.compare("!=", v) }
func (t ValueTarget) Less(v []byte) Compare           { return t.compare("<", v) }
func (t ValueTarget) LessOrEqual(v []byte) Compare    { return t.compare("<=", v) }
func (t ValueTarget) Greater(v []byte) Compare        { return t.compare(">", v) }
func (t ValueTarget) GreaterOrEqual(v []byte) Compare { return t.compare(">=", v) }

func (t ValueTarget) compare(op string, v []byte) Compare {
	return Compare{key: t.key, prefix: t.prefix, target: "value", op: op, value: v}
}

// FieldTarget selects a field of a JSON document for comparison. See FieldOf.
type FieldTarget struct{ key, field string }

// FieldOf selects a field of the JSON document at key. The field is a JSON Pointer through objects,
// such as "/address/city", or "" for the whole value. Numbers compare as exact decimals and strings
// bytewise. If the key or field is missing, the types differ or the document is invalid, only
// NotEqual is true.
func FieldOf(key, field string) FieldTarget { return FieldTarget{key, field} }

// Equal returns a comparison that is true if the field equals v, which encoding/json must encode as
// a string, number, boolean or null. Use json.Number for exact decimals. The other relational methods
// are analogous.
//
// A time.Time is compared as an instant, as in an index.
func (t FieldTarget) Equal(v any) Compare          { return t.compare("==", v) }
func (t FieldTarget) NotEqual(v any) Compare       { return t.compare("!=", v) }
func (t FieldTarget) Less(v any) Compare           { return t.compare("<", v) }
func (t FieldTarget) LessOrEqual(v any) Compare    { return t.compare("<=", v) }
func (t FieldTarget) Greater(v any) Compare        { return t.compare(">", v) }
func (t FieldTarget) GreaterOrEqual(v any) Compare { return t.compare(">=", v) }

// In returns a comparison that is true if the field equals an element of values, which is a slice of up to 1,000
// operands of Equal, other than nil.
func (t FieldTarget) In(values any) Compare { return t.condition("in", values) }

// HasPrefix returns a comparison that is true if the field is a string that starts with prefix.
func (t FieldTarget) HasPrefix(prefix string) Compare { return t.condition("prefix", prefix) }

// Contains returns a comparison that is true if the field is an array with an element that equals v, which must not
// be nil.
func (t FieldTarget) Contains(v any) Compare { return t.condition("contains", v) }

// condition returns a comparison whose operand follows the rules of [Where].
func (t FieldTarget) condition(op string, v any) Compare {
	where := Where(t.field, op, v)
	cmp := Compare{key: t.key, target: "field", field: t.field, op: op, value: where.list[0].Operand, invalid: where.check("txn")}
	if target := where.list[0].Target; target != "" {
		cmp.target = target
	}
	return cmp
}

// IsNull returns a comparison that is true if the field is missing or null, whereas Equal(nil) requires
// an explicit null. It is false if the key is missing or the document is invalid.
func (t FieldTarget) IsNull() Compare { return t.test("is_null") }

// IsNotNull returns a comparison that is true if the field exists and is not null.
func (t FieldTarget) IsNotNull() Compare { return t.test("is_not_null") }

func (t FieldTarget) test(op string) Compare {
	return Compare{key: t.key, target: "field", field: t.field, op: op, invalid: checkField("txn", t.field)}
}

func (t FieldTarget) compare(op string, v any) Compare {
	cmp := t.test(op)
	var err error
	if cmp.value, err = json.Marshal(v); err != nil {
		cmp.invalid = refusal("txn", trivetpb.Code_BAD_REQUEST, "cannot compare field %s: %v", quoteShort(t.field), err)
	}
	if isTime(v) {
		cmp.target = "time"
	}
	return cmp
}
