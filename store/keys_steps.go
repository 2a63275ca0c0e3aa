package store

import (
	"slices"
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/pools"
	"trivet/store/internal/validate"
)

// From levels.Steps, a transaction may write a key repeatedly. The key must still change only once in the revision
// (see keyindex.Version), so these writes, its steps, change a scratch version that joins no chain. After the last
// step, the result is written or erased once, and only that reaches indexes, quotas, leases and watches.

// steppedKey is a key that the current transaction writes more than once.
type steppedKey struct {
	key string
	// left is the number of steps that have yet to finish, and onlyDeletes is set if all of them are deletions.
	left        int
	onlyDeletes bool
	// pending is set from the first step to the last. scratch is then the version that the steps have left, which is
	// not live if the key is missing or deleted.
	pending bool
	scratch *keyindex.Version
}

// live returns the scratch version, or nil if the key is missing.
func (k *steppedKey) live() *keyindex.Version {
	if k.scratch.Live() {
		return k.scratch
	}
	return nil
}

// steppedKeys is sorted by key. It is empty outside a transaction.
type steppedKeys []steppedKey

// mayRepeat reports whether a transaction may write a key repeatedly. The rules of queues and pools look at the stored
// keys during a command, and would miss a scratch version.
func mayRepeat(key string) bool {
	return !strings.HasPrefix(key, queuePrefix) && !strings.HasPrefix(key, pools.Prefix)
}

// stepsIn returns what in the operation needs levels.Steps; "" if nothing does.
func stepsIn(op *trivetpb.Op) string {
	txn := op.GetTxn()
	switch {
	case op.GetRequire() != nil:
		return "require"
	case txn == nil:
		return ""
	case validate.DuplicateWrite(txn.Then, nil) >= 0 || validate.DuplicateWrite(txn.Else, nil) >= 0:
		return "transactions that write a key more than once"
	}
	return inBranches(op, stepsIn)
}

// isStep reports whether an operation writes exactly one key.
func isStep(op *trivetpb.Op) bool {
	switch op := op.Op.(type) {
	case *trivetpb.Op_Put, *trivetpb.Op_Add, *trivetpb.Op_Patch:
		return true
	case *trivetpb.Op_Delete:
		return op.Delete.Range == nil
	}
	return false
}

// plan finds the keys that the branches of path write more than once. Deletions alone need no scratch version, because
// only the first one changes the key.
func (s *steppedKeys) plan(txn *trivetpb.TxnOp, path []bool) {
	all := s.appendSteps(txn, &path)
	slices.SortFunc(all, func(a, b steppedKey) int { return strings.Compare(a.key, b.key) })
	kept := all[:0]
	for rest := all; len(rest) > 0; {
		k := rest[0]
		for ; len(rest) > 0 && rest[0].key == k.key; rest = rest[1:] {
			k.left, k.onlyDeletes = k.left+1, k.onlyDeletes && rest[0].onlyDeletes
		}
		if k.left > 1 && !k.onlyDeletes {
			kept = append(kept, k)
		}
	}
	clear(all[len(kept):]) // the keys point into the entry
	*s = kept
}

func (s steppedKeys) appendSteps(txn *trivetpb.TxnOp, path *[]bool) steppedKeys {
	ops := txn.Else
	if next(path) {
		ops = txn.Then
	}
	for _, op := range ops {
		if inner := op.GetTxn(); inner != nil {
			s = s.appendSteps(inner, path)
		} else if isStep(op) {
			s = append(s, steppedKey{key: cast.String(op.Key()), onlyDeletes: op.GetDelete() != nil})
		}
	}
	return s
}

// from returns the keys from key on.
func (s steppedKeys) from(key string) steppedKeys {
	i, _ := slices.BinarySearchFunc(s, key, func(k steppedKey, key string) int { return strings.Compare(k.key, key) })
	return s[i:]
}

// find returns nil unless the transaction writes the key more than once.
func (s steppedKeys) find(key string) *steppedKey {
	if len(s) == 0 {
		return nil
	}
	if s = s.from(key); len(s) > 0 && s[0].key == key {
		return &s[0]
	}
	return nil
}

// head returns the version of a key that the next operation sees. c is the key's chain, or nil.
func (s steppedKeys) head(key string, c *keyindex.Chain) *keyindex.Version {
	if k := s.find(key); k != nil && k.pending {
		return k.scratch
	}
	return c.Newest()
}

// refuseBetween refuses a range or a touch that would miss a scratch version.
func (s steppedKeys) refuseBetween(op *trivetpb.Op) *trivetpb.Problem {
	var start, end string
	switch {
	case op.GetTouch() != nil:
		start, end = string(op.Key()), string(op.Key())+"\x00"
	case op.GetRange() != nil:
		start, end = cast.String(op.GetRange().Range.Start), cast.String(op.GetRange().Range.End)
	default:
		return nil
	}
	for _, k := range s.from(start) {
		if end != "" && k.key >= end {
			break
		}
		if k.pending {
			return trivetpb.Problemf(trivetpb.Code_DUPLICATE_KEY, "a range or a touch cannot lie between two writes of key %q: move it before the first or after the last", k.key)
		}
	}
	return nil
}

// writeStep is writeMarked for a put, an addition or a patch. It changes only the scratch version if the key has one.
func (a *applier) writeStep(key string, c *keyindex.Chain, value []byte, lease uint64, evictable bool) *keyindex.Version {
	k := a.keys.stepped.find(key)
	if k == nil {
		return a.writeMarked(key, c, value, lease, evictable)
	}
	a.meter(keyWork)
	k.scratch = keyindex.NewVersion(nil, a.revision+1, 0, a.nextNumbers(c.Newest(), lease, evictable), value)
	return k.scratch
}

// eraseStep is erase for a deletion. It changes only the scratch version if the key has one.
func (a *applier) eraseStep(key string, c *keyindex.Chain, old *keyindex.Version) {
	if k := a.keys.stepped.find(key); k != nil {
		k.scratch = nil
	} else {
		a.erase(c, old)
	}
}

// step executes an operation of a transaction that has stepped keys.
func (a *applier) step(op *trivetpb.Op, result *trivetpb.Result) *trivetpb.Problem {
	if p := a.keys.stepped.refuseBetween(op); p != nil {
		return p
	}
	k := a.keys.stepped.find(cast.String(op.Key()))
	if k == nil || !isStep(op) {
		return a.op(op, result)
	}
	c := a.keys.table.Find(k.key)
	if p := a.writable(k.key, c); p != nil {
		return p
	}
	if !k.pending {
		k.pending, k.scratch = true, c.Newest()
	}
	if p := a.op(op, result); p != nil {
		return p
	}
	if k.left--; k.left > 0 {
		return nil
	}
	k.pending = false
	switch v := k.scratch; {
	case v.Live():
		if p := a.leases.roomForKey(v.Lease(), k.key); p != nil { // other keys may have filled it since the step that named it
			return p
		}
		a.writeMarked(k.key, c, owned(v.Bytes()), v.Lease(), v.Evictable())
	case c.Newest().Live():
		a.erase(c, c.Newest())
	}
	result.Revision = a.seen()
	return nil
}

// endSteps ends a transaction's steps, whether or not it has succeeded.
func (a *applier) endSteps() {
	if len(a.keys.stepped) > 0 {
		a.leases.orphanGranted() // a later step may have replaced the TTL of an earlier one
		clear(a.keys.stepped)
		a.keys.stepped = a.keys.stepped[:0]
	}
}
