package store

import (
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// The log has some operations in another form than clients send them, so that members of release 0.11 apply them too.
// Package gate rewrites them:
//
//   - ttl_ends_at becomes expires_at, which beside a TTL has always had that meaning in the log. Clients cannot send
//     that pair from levels.OneDeadline on, but the state machine must accept it, because the level may rise between
//     the rewrite and the entry.
//   - Below levels.ShortTTLs, the TTL of a key and the delay of a job are rounded up to a second.

// NeedsRewrite reports whether RewriteForLog would change an operation, which may be nil.
func NeedsRewrite(op *trivetpb.Op, level uint64) bool {
	return anyOp(op, func(op *trivetpb.Op) bool { return op.GetPut().GetTtlEndsAtMs() != 0 || tooShort(op, level) != nil })
}

// RewriteForLog changes an operation in place to the form that it has in the log of a feature level.
func RewriteForLog(op *trivetpb.Op, level uint64) {
	anyOp(op, func(op *trivetpb.Op) bool {
		if put := op.GetPut(); put.GetTtlEndsAtMs() != 0 {
			put.ExpiresAtMs, put.TtlEndsAtMs = put.TtlEndsAtMs, 0
		}
		if ms := tooShort(op, level); ms != nil {
			*ms = ledger.ShortestKeyTTL(level)
		}
		return false
	})
}

// CheckRewritten refuses an operation, which may be nil, if it has a field that must not enter the log.
func CheckRewritten(op *trivetpb.Op) *trivetpb.Problem {
	if NeedsRewrite(op, Level) {
		return notRewritten()
	}
	return nil
}

func notRewritten() *trivetpb.Problem {
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "only the HTTP API accepts ttl_ends_at_ms: propose that time as expires_at_ms")
}

// tooShort returns the operation's TTL or delay if the level does not allow one that short, and otherwise nil.
func tooShort(op *trivetpb.Op, level uint64) (ms *uint64) {
	switch {
	case op.GetPut() != nil:
		ms = &op.GetPut().TtlMs
	case op.GetAdd() != nil:
		ms = &op.GetAdd().TtlMs
	case op.GetTouch() != nil:
		ms = &op.GetTouch().TtlMs
	case op.GetEnqueue() != nil:
		ms = &op.GetEnqueue().DelayMs
	case op.GetJob() != nil:
		ms = &op.GetJob().DelayMs
	}
	if ms == nil || *ms == 0 || *ms >= ledger.ShortestKeyTTL(level) {
		return nil
	}
	return ms
}

// anyOp reports whether f is true of an operation or, for a transaction, of any operation within it.
func anyOp(op *trivetpb.Op, f func(*trivetpb.Op) bool) bool {
	txn := op.GetTxn()
	if txn == nil {
		return f(op)
	}
	within := func(inner *trivetpb.Op) bool { return anyOp(inner, f) }
	return slices.ContainsFunc(txn.Then, within) || slices.ContainsFunc(txn.Else, within)
}

// CheckOneDeadline refuses a client's operation, which may be nil, if the level does not let it combine a TTL with
// expires_at.
func CheckOneDeadline(op *trivetpb.Op, level uint64) *trivetpb.Problem {
	if level < levels.OneDeadline || realTimeIn(op) == "" {
		return nil
	}
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a put cannot have both ttl and expires_at, because a touch would discard expires_at: "+
		"send only one. To limit the age of a key that you touch, store the limit in its value and check it. "+
		"To copy a running TTL, send ttl_ends_at instead of expires_at, as the CLI and the Go client do from 0.12")
}
