package trivetpb

import (
	"bytes"
	"strconv"
)

// Locate records that the problem arose in element i of a transaction's list "if", "then" or "else", and
// returns p. For nested transactions, call it from the innermost outward. The first call also stores a copy of
// key in p.Key, unless the code is BAD_KEY.
func (p *Problem) Locate(list string, i int, key []byte) *Problem {
	element := list + "[" + strconv.Itoa(i) + "]"
	if p.Operation != "" {
		p.Operation = element + "." + p.Operation
		return p
	}
	p.Operation = element
	if p.Code != Code_BAD_KEY { // a bad key is omitted, because it may be of any length
		p.Key = bytes.Clone(key)
	}
	return p
}

// Key returns the key of an operation on a single key, and otherwise nil.
func (x *Op) Key() []byte {
	switch op := x.GetOp().(type) {
	case *Op_Put:
		return op.Put.GetKey()
	case *Op_Delete:
		return op.Delete.GetKey()
	case *Op_Get:
		return op.Get.GetKey()
	case *Op_Require:
		return op.Require.GetKey()
	case *Op_Add:
		return op.Add.GetKey()
	case *Op_Touch:
		return op.Touch.GetKey()
	case *Op_Patch:
		return op.Patch.GetKey()
	}
	return nil
}
