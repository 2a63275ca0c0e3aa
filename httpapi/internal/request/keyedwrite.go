package request

import (
	"bytes"
	"slices"

	"trivet/internal/trivetpb"
)

// KeyedWrite is a request with an idempotency key. One write can have several fingerprints, which must all stay
// compatible with the previous release:
//
//   - An operation may be sent alone or as a batch of one.
//   - A batch's fingerprint omits the guards in its headers.
//   - A retry at a partition's next owner has another ownership guard, so fingerprints omit such guards.
//
// A retry may also add a lock guard if the first attempt was a single operation, and had ownership guards but no
// lock guard. All guards are then ignored when the retry is compared with the first attempt.
type KeyedWrite struct {
	// Command is the request's command, with all its guards. It is nil for an empty batch, or one of several operations.
	Command *trivetpb.Command
	// Ops is nil unless the request is a batch that has operations.
	Ops []*trivetpb.BatchOp
}

// guardsFunc returns the guards to fingerprint in place of the given ones, which it must not modify.
type guardsFunc func([]*trivetpb.Guard) []*trivetpb.Guard

// Fingerprint returns the fingerprint to propose.
func (w KeyedWrite) Fingerprint() []byte {
	op, guards := w.Command.GetOp(), w.Command.GetGuards()
	if len(w.Ops) == 1 {
		op, guards = w.Ops[0].Op, w.Ops[0].Guards
	}
	switch {
	case !w.hasOwnership():
		return w.fingerprint(asSent)
	case op != nil:
		return BatchFingerprint([]*trivetpb.BatchOp{{Op: op, Guards: withoutOwnership(guards)}})
	}
	return w.fingerprint(withoutOwnership)
}

// HasOtherForms reports whether another attempt of the write can have another fingerprint.
func (w KeyedWrite) HasOtherForms() bool { return w.Command.GetOp() != nil || w.hasOwnership() }

// Matches reports whether an earlier attempt of the write can have had this fingerprint.
func (w KeyedWrite) Matches(print []byte) bool {
	op := w.Command.GetOp()
	matches := func(guards guardsFunc) bool {
		return bytes.Equal(print, w.fingerprint(guards)) || op != nil &&
			(bytes.Equal(print, KeyedWrite{Command: w.Command}.fingerprint(guards)) ||
				bytes.Equal(print, BatchFingerprint([]*trivetpb.BatchOp{{Op: op, Guards: guards(w.Command.Guards)}})))
	}
	return matches(asSent) ||
		op != nil && bytes.Equal(print, BatchFingerprint([]*trivetpb.BatchOp{{Op: op}})) ||
		w.hasOwnership() && matches(withoutOwnership)
}

// fingerprint returns the fingerprint of the form in which the write was sent.
func (w KeyedWrite) fingerprint(guards guardsFunc) []byte {
	if w.Ops == nil && w.Command != nil {
		return Fingerprint(&trivetpb.Command{Command: w.Command.Command, Guards: guards(w.Command.Guards)})
	}
	return batchFingerprint(w.Ops, guards)
}

func (w KeyedWrite) hasOwnership() bool {
	return slices.ContainsFunc(w.Command.GetGuards(), isOwnership) ||
		slices.ContainsFunc(w.Ops, func(op *trivetpb.BatchOp) bool { return slices.ContainsFunc(op.Guards, isOwnership) })
}

func isOwnership(g *trivetpb.Guard) bool { return len(g.Pool) > 0 }

func asSent(guards []*trivetpb.Guard) []*trivetpb.Guard { return guards }

func withoutOwnership(guards []*trivetpb.Guard) []*trivetpb.Guard {
	return slices.DeleteFunc(slices.Clone(guards), isOwnership)
}
