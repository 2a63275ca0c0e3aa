package store

import (
	"cmp"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/pools"
	"trivet/store/internal/validate"
)

// Fixed limits. Those that Apply enforces are part of the state machine and must never change.
const (
	// MaxKeyBytes is the maximum key length. Keys cannot be empty. A range bound may be one byte longer, so
	// that it can name the successor of the longest key.
	MaxKeyBytes = 4096
	// MaxResultBytes limits the result of one command or read, counting keys, values and 64 bytes per
	// item.
	MaxResultBytes = 8 << 20
	// DefaultRangeItems and MaxRangeItems are the default and maximum limits of a range.
	DefaultRangeItems = 1000
	MaxRangeItems     = 10_000
	// MaxDeleteKeys is the maximum number of keys that one command may delete by range, which bounds
	// how long it blocks other requests.
	MaxDeleteKeys = 100_000
	// DefaultMaxValueBytes and DefaultMaxTxnOps apply to zero fields in Limits. HardMaxValueBytes and
	// HardMaxTxnOps are the largest settings, which Apply enforces.
	DefaultMaxValueBytes = 1 << 20
	DefaultMaxTxnOps     = 512
	HardMaxValueBytes    = 4 << 20
	HardMaxTxnOps        = 4096
	// MaxTxnDepth is the maximum nesting depth of transactions. A flat transaction has depth 1.
	MaxTxnDepth = validate.MaxTxnDepth
)

const _ = uint(keyindex.LongestValue - HardMaxValueBytes) // asserts that a version can hold every value

// Limits are one server's configured limits, capped by the hard limits. A zero field selects the default.
type Limits struct {
	// MaxValueBytes is the maximum size of a value.
	MaxValueBytes int
	// MaxTxnOps limits a transaction's comparisons, the operations in each branch, and the total of
	// both in its nested transactions.
	MaxTxnOps int
	// WriteOnce refuses a transaction that writes a key more than once, as etcd does.
	WriteOnce bool
}

var hardLimits = Limits{MaxValueBytes: HardMaxValueBytes, MaxTxnOps: HardMaxTxnOps}

// bounds combines a server's limits, or the hard ones, with what a feature level allows.
type bounds struct {
	Limits
	shortestTTL uint64 // of a key or a delay, in ms
	longestTTL  uint64 // in ms
	etcd        bool   // the features of levels.Etcd are allowed
	data        bool   // the features of levels.Data are allowed
	// objectPatches refuses a merge patch that would replace the document.
	objectPatches bool
	// replicated is set in the state machine, which may cache the problem, so that it must have no subcode.
	replicated bool
	// beforeRewrite allows the fields that RewriteForLog removes.
	beforeRewrite bool
}

// bounds returns a server's limits. It allows all features, because the level is checked separately.
func (l Limits) bounds() bounds {
	return bounds{Limits: l.withDefaults(), shortestTTL: ledger.ShortestKeyTTL(Level), longestTTL: MaxTTLMS, etcd: true, data: true}
}

// boundsAt returns the hard limits at a level.
func boundsAt(level uint64) bounds {
	limits := hardLimits
	limits.WriteOnce = level < levels.Steps
	return bounds{
		Limits: limits, shortestTTL: ledger.ShortestKeyTTL(level), longestTTL: ledger.LongestTTL(level),
		etcd: level >= levels.Etcd, data: level >= levels.Data, objectPatches: level >= levels.Documents, replicated: true,
	}
}

func (l Limits) withDefaults() Limits {
	if l.MaxValueBytes <= 0 {
		l.MaxValueBytes = DefaultMaxValueBytes
	}
	if l.MaxTxnOps <= 0 {
		l.MaxTxnOps = DefaultMaxTxnOps
	}
	l.MaxValueBytes = min(l.MaxValueBytes, HardMaxValueBytes)
	l.MaxTxnOps = min(l.MaxTxnOps, HardMaxTxnOps)
	return l
}

// Check validates an operation without reading the state, and returns nil if it is valid. A valid
// operation never causes ErrUnknownCommand.
func Check(op *trivetpb.Op, l Limits) *trivetpb.Problem {
	if err := validate.KnownOp(op); err != nil {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "%v", err)
	}
	b := l.bounds()
	b.beforeRewrite = true
	b.objectPatches = true // not set in CheckCommand, which also validates commands that members of older releases have accepted
	return check(op, b, 0)
}

// check is Check for an operation that validate.KnownOp has accepted. txns is the number of enclosing txns.
func check(op *trivetpb.Op, l bounds, txns int) *trivetpb.Problem {
	if !l.etcd {
		if txns > 0 && op.GetTxn() != nil {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a txn cannot hold a txn")
		}
		if what := etcdFeatureInOne(op); what != "" {
			return levels.Unsupported(what)
		}
	}
	if !l.data && txns == 0 {
		if what := dataIn(op); what != "" {
			return levels.Unsupported(what)
		}
	}
	switch op := op.Op.(type) {
	case *trivetpb.Op_Put:
		if p := cmp.Or(checkKept(op.Put), checkTTLEnd(op.Put, l), checkRealTime(op.Put), checkEvictable(op.Put)); p != nil {
			return p
		}
		if n := len(op.Put.Value); n > l.MaxValueBytes {
			p := tooLarge(l.MaxValueBytes, "the value has %d bytes, and may have %d", n)
			if !l.replicated {
				p.Subcode = trivetpb.SubcodeValueSize
			}
			return p
		}
		if op.Put.TtlMs != 0 {
			if op.Put.Lease != 0 {
				return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "either a lease or a ttl, not both")
			}
			if p := ledger.CheckTTLBetween(op.Put.TtlMs, l.shortestTTL, l.longestTTL); p != nil {
				return p
			}
		}
		return checkKey(op.Put.Key)
	case *trivetpb.Op_Delete:
		if op.Delete.Range == nil {
			return checkKey(op.Delete.Key)
		}
		if op.Delete.Precondition.GetKind() != trivetpb.Precondition_NONE {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a precondition goes with a key, not with a range")
		}
		return checkKeyOrRange(op.Delete.Key, op.Delete.Range)
	case *trivetpb.Op_Get:
		return checkKey(op.Get.Key)
	case *trivetpb.Op_Require:
		return checkKey(op.Require.Key)
	case *trivetpb.Op_Range:
		if op.Range.Range == nil {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a range op needs a range")
		}
		if op.Range.Limit > MaxRangeItems {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the limit is %d, and may be %d", op.Range.Limit, MaxRangeItems)
		}
		if op.Range.All && op.Range.Limit != 0 {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "limit and all are mutually exclusive")
		}
		return checkRange(op.Range.Range)
	case *trivetpb.Op_Add:
		return checkAdd(op.Add, l)
	case *trivetpb.Op_Touch:
		return cmp.Or(checkKey(op.Touch.Key), checkPeriod("ttl", op.Touch.TtlMs, l.shortestTTL))
	case *trivetpb.Op_Patch:
		return checkPatch(op.Patch, l)
	case *trivetpb.Op_Enqueue:
		return cmp.Or(checkEnqueue(op.Enqueue, l), checkDate("run_at", op.Enqueue.RunAtMs, op.Enqueue.DelayMs != 0, "delay"))
	case *trivetpb.Op_Job:
		return checkJob(op.Job, l)
	case *trivetpb.Op_Receive:
		return checkReceive(op.Receive, txns)
	case *trivetpb.Op_Txn:
		return checkTxn(op.Txn, l, txns+1)
	}
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the op is empty") // not reached: validate.KnownOp refuses it
}

// checkKept rejects a put that both sets and keeps its value or lease, or has an invalid expires_at.
func checkKept(op *trivetpb.PutOp) *trivetpb.Problem {
	switch {
	case op.KeepValue && len(op.Value) > 0:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "either a value or keep_value, not both")
	case op.KeepLease && op.Lease|op.TtlMs != 0:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "lease, ttl and keep_lease are mutually exclusive")
	}
	return checkDate("expires_at", op.ExpiresAtMs, op.KeepLease || op.Lease != 0, "lease or keep_lease")
}

func checkTTLEnd(op *trivetpb.PutOp, l bounds) *trivetpb.Problem {
	switch {
	case op.TtlEndsAtMs == 0:
		return nil
	case !l.beforeRewrite:
		return notRewritten()
	case op.TtlMs == 0:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "ttl_ends_at needs a ttl: to delete a key at a fixed time, use expires_at")
	case !mayRunInRealTime(cast.String(op.Key)):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "keys under %s and %s can have a ttl or a time at which they end, but not both", queuePrefix, pools.Prefix)
	}
	return checkDate("ttl_ends_at", op.TtlEndsAtMs, op.ExpiresAtMs != 0 || op.TtlPauses, "expires_at or ttl_pauses")
}

func checkKey(key []byte) *trivetpb.Problem {
	switch n := len(key); {
	case n == 0:
		return trivetpb.Problemf(trivetpb.Code_BAD_KEY, "the key is empty")
	case n > MaxKeyBytes:
		return trivetpb.Problemf(trivetpb.Code_BAD_KEY, "the key has %d bytes, and may have %d", n, MaxKeyBytes)
	}
	return nil
}

// checkRange checks the lengths of the bounds. An empty range (start ≥ end) is valid.
func checkRange(r *trivetpb.KeyRange) *trivetpb.Problem {
	if n := max(len(r.Start), len(r.End)); n > MaxKeyBytes+1 {
		return trivetpb.Problemf(trivetpb.Code_BAD_KEY, "a bound of the range has %d bytes, and may have %d", n, MaxKeyBytes+1)
	}
	return nil
}

func checkKeyOrRange(key []byte, r *trivetpb.KeyRange) *trivetpb.Problem {
	switch {
	case r == nil:
		return checkKey(key)
	case len(key) != 0:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "either a key or a range, not both")
	}
	return checkRange(r)
}

// checkTxn checks a txn at a nesting depth, which is 1 for the outermost.
func checkTxn(t *trivetpb.TxnOp, l bounds, depth int) *trivetpb.Problem {
	if depth > MaxTxnDepth {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "transactions are nested more than %d deep", MaxTxnDepth)
	}
	if n := max(len(t.If), len(t.Then), len(t.Else)); n > l.MaxTxnOps {
		return tooLarge(l.MaxTxnOps, "the txn has %d compares or ops in one list, and may have %d", n)
	}
	if depth == 1 && l.etcd {
		if n := innerOps(t); n > l.MaxTxnOps {
			return tooLarge(l.MaxTxnOps, "the txns in the txn have %d compares and ops, and may have %d", n)
		}
	}
	if depth == 1 && inValuesLeft(t, depth, MaxTxnInValues) < 0 {
		p := trivetpb.Problemf(trivetpb.Code_TOO_LARGE, `the comparisons of the txn have more than %d values of "in" together`, MaxTxnInValues)
		p.Limit = MaxTxnInValues
		return p
	}
	for i, c := range t.If {
		if p := cmp.Or(checkKeyOrRange(c.Key, c.Range), checkFieldCompare(c), checkObservation(c)); p != nil {
			return trivetpb.Problemf(p.Code, "if[%d]: %s", i, p.Detail).Locate("if", i, c.Key)
		}
	}
	for _, succeeded := range [...]bool{true, false} {
		ops := t.Else
		if succeeded {
			ops = t.Then
		}
		for i, op := range ops {
			if p := check(op, l, depth); p != nil {
				return inBranch(p, succeeded, i, op)
			}
		}
		repeatable, detail := mayRepeat, "a branch cannot both write a key and delete a range that covers it, or write a key of a queue or a pool twice"
		if l.WriteOnce {
			repeatable, detail = nil, "another op of the branch writes or deletes this key too"
		}
		if i := validate.DuplicateWrite(ops, repeatable); i >= 0 {
			return inBranch(trivetpb.Problemf(trivetpb.Code_DUPLICATE_KEY, "%s", detail), succeeded, i, ops[i])
		}
	}
	return nil
}

// innerOps counts the comparisons and operations in all txns nested in t.
func innerOps(t *trivetpb.TxnOp) (n int) {
	for _, ops := range [...][]*trivetpb.Op{t.GetThen(), t.GetElse()} {
		for _, op := range ops {
			if inner := op.GetTxn(); inner != nil {
				n += len(inner.If) + len(inner.Then) + len(inner.Else) + innerOps(inner)
			}
		}
	}
	return n
}
