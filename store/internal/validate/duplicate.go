package validate

import (
	"bytes"
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

// A revision holds one version per key, so a command may write a key only once, unless the store can combine the
// writes. The check is static, and so assumes that either branch of a nested txn may run.

// written is a key that the i-th operation of a branch puts, patches or adds to. A nested txn writes the keys
// of both its branches.
type written struct {
	key string
	i   int
}

// DuplicateWrite returns the index of an operation that writes a key that another operation of the branch also
// writes or deletes, or -1. Deletes may overlap, because a key that one has deleted no longer exists for the
// next. Conflicts within a nested txn must have been checked already. A key that repeatable accepts conflicts only
// with the deletion of a range; a nil repeatable accepts none.
func DuplicateWrite(ops []*trivetpb.Op, repeatable func(key string) bool) int {
	if len(ops) < 2 || fewDistinctPuts(ops) {
		return -1
	}
	var few [8]written // enough for most txns, without an allocation
	writes := few[:0]
	if len(ops) > len(few) {
		writes = make([]written, 0, len(ops))
	}
	nested := false
	for i, op := range ops {
		writes = appendWritten(writes, op, i)
		nested = nested || op.GetTxn() != nil
	}
	if len(writes) == 0 {
		return -1
	}
	slices.SortFunc(writes, func(a, b written) int {
		switch {
		case a.key < b.key:
			return -1
		case a.key > b.key:
			return 1
		}
		return a.i - b.i // so that the later operation is reported
	})
	if repeatable == nil {
		repeatable = func(string) bool { return false }
	}
	for n := 1; n < len(writes); n++ {
		if writes[n].key == writes[n-1].key && writes[n].i != writes[n-1].i && !repeatable(writes[n].key) {
			return writes[n].i
		}
	}
	found := deleteConflicts{writes: writes}
	if nested {
		found.other = make([]int, len(writes))
		for n := len(writes) - 1; n >= 0; n-- {
			switch {
			case n == len(writes)-1:
				found.other[n] = len(writes)
			case writes[n+1].i != writes[n].i:
				found.other[n] = n + 1
			default:
				found.other[n] = found.other[n+1]
			}
		}
	}
	for i, op := range ops {
		if n := found.by(op, i, repeatable); n >= 0 {
			return n
		}
	}
	return -1
}

// fewDistinctPuts reports whether ops are at most four puts of different keys. That is the common case, and
// needs no sorting.
func fewDistinctPuts(ops []*trivetpb.Op) bool {
	if len(ops) > 4 {
		return false
	}
	for i, op := range ops {
		put := op.GetPut()
		if put == nil {
			return false
		}
		for _, earlier := range ops[:i] {
			if bytes.Equal(put.Key, earlier.GetPut().Key) {
				return false
			}
		}
	}
	return true
}

// appendWritten appends the keys that the i-th operation writes.
func appendWritten(writes []written, op *trivetpb.Op, i int) []written {
	switch op := op.Op.(type) {
	case *trivetpb.Op_Put:
		return append(writes, written{cast.String(op.Put.Key), i})
	case *trivetpb.Op_Patch:
		return append(writes, written{cast.String(op.Patch.Key), i})
	case *trivetpb.Op_Add:
		return append(writes, written{cast.String(op.Add.Key), i})
	case *trivetpb.Op_Txn:
		for _, ops := range [...][]*trivetpb.Op{op.Txn.Then, op.Txn.Else} {
			for _, op := range ops {
				writes = appendWritten(writes, op, i)
			}
		}
	}
	return writes
}

// deleteConflicts finds written keys that another operation deletes.
type deleteConflicts struct {
	writes []written // sorted by key
	// other[n] is the index of the first write after writes[n] that belongs to a different operation. It is nil
	// without nested txns, the only operations that can both write and delete.
	other []int
}

// by returns the index of an operation that writes a key that op, the i-th operation, deletes; or -1.
func (f *deleteConflicts) by(op *trivetpb.Op, i int, repeatable func(string) bool) int {
	switch op := op.Op.(type) {
	case *trivetpb.Op_Delete:
		start, end := cast.String(op.Delete.Key), ""
		if op.Delete.Range != nil {
			start, end = cast.String(op.Delete.Range.Start), cast.String(op.Delete.Range.End)
		}
		n, _ := slices.BinarySearchFunc(f.writes, start, func(w written, key string) int {
			if w.key < key {
				return -1
			}
			return 1
		})
		if n < len(f.writes) && f.writes[n].i == i {
			n = f.other[n]
		}
		if n == len(f.writes) {
			return -1
		}
		deleted := f.writes[n].key == start && !repeatable(start)
		if op.Delete.Range != nil {
			deleted = end == "" || f.writes[n].key < end
		}
		if deleted {
			return f.writes[n].i
		}
	case *trivetpb.Op_Txn:
		for _, ops := range [...][]*trivetpb.Op{op.Txn.Then, op.Txn.Else} {
			for _, op := range ops {
				if n := f.by(op, i, repeatable); n >= 0 {
					return n
				}
			}
		}
	}
	return -1
}
