package request

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// A fingerprint distinguishes a retry from a different request with the same idempotency key. It covers what
// the request does: the operations with all their parameters, and the guards that it is given (see KeyedWrite).
// It does not cover how long the caller waits (?timeout=) or which media type it accepts. The protobuf encoding
// is suitable, because the schema has no maps and so equal messages have equal bytes.

// fingerprintBytes is how many bytes of the SHA-256 are used.
const fingerprintBytes = store.FingerprintBytes

// fingerprintLevel is fixed, so that a rise of the feature level does not change the fingerprint of a retry.
const fingerprintLevel = 13

// Fingerprint returns the fingerprint of a request with a single command. The command must have
// its guards, and no identity yet unless it is an operation.
func Fingerprint(command *trivetpb.Command) []byte {
	if command.GetAdvance() != nil { // the command contains the current time, which differs in a retry
		return fingerprint("advance", 0, nil)
	}
	if op := command.GetOp(); op != nil {
		command = &trivetpb.Command{Command: &trivetpb.Command_Op{Op: canonical(op)}, Guards: command.Guards}
	}
	return fingerprint("call", 1, func(int) marshaler { return command })
}

// BatchFingerprint returns the fingerprint of a batch. It omits the seqs, which a batch with an idempotency key
// cannot have.
func BatchFingerprint(ops []*trivetpb.BatchOp) []byte { return batchFingerprint(ops, asSent) }

func batchFingerprint(ops []*trivetpb.BatchOp, guards guardsFunc) []byte {
	return fingerprint("batch", len(ops), func(i int) marshaler {
		return &trivetpb.BatchOp{Op: canonical(ops[i].Op), Guards: guards(ops[i].Guards)}
	})
}

type marshaler interface {
	MarshalVT() ([]byte, error)
}

func fingerprint(form string, n int, part func(i int) marshaler) []byte {
	h := sha256.New()
	h.Write([]byte("trivet " + form + " 1\n"))
	var size [binary.MaxVarintLen64]byte
	for i := range n {
		b, err := part(i).MarshalVT()
		if err != nil {
			panic(err) // cannot fail for a complete message
		}
		h.Write(size[:binary.PutUvarint(size[:], uint64(len(b)))])
		h.Write(b)
	}
	return h.Sum(nil)[:fingerprintBytes]
}

// canonical returns the form of an operation that is fingerprinted, or op itself if that is the same. There are
// three differences:
//
//   - A TIME comparison becomes a FIELD comparison. The Go client sends either, depending on its own release
//     and the cluster's.
//   - A patch has no value limit. Each member adds its own, and a retry may reach another member.
//   - TTLs and delays are as in the log of fingerprintLevel, because a member of release 0.11 rounds them up before
//     it takes the fingerprint, and a client of that release sends ttl_ends_at as expires_at.
func canonical(op *trivetpb.Op) *trivetpb.Op {
	if notCanonical(op) || store.NeedsRewrite(op, fingerprintLevel) {
		op = proto.CloneOf(op)
		store.RewriteForLog(op, fingerprintLevel)
		canonicalize(op)
	}
	return op
}

func notCanonical(op *trivetpb.Op) bool {
	txn := op.GetTxn()
	return op.GetPatch().GetMaxValueBytes() != 0 || slices.ContainsFunc(txn.GetIf(), comparesTime) ||
		slices.ContainsFunc(txn.GetThen(), notCanonical) || slices.ContainsFunc(txn.GetElse(), notCanonical)
}

func comparesTime(c *trivetpb.Compare) bool { return c.GetTarget() == trivetpb.Compare_TIME }

func canonicalize(op *trivetpb.Op) {
	if patch := op.GetPatch(); patch != nil {
		patch.MaxValueBytes = 0
	}
	txn := op.GetTxn()
	for _, c := range txn.GetIf() {
		if comparesTime(c) {
			c.Target = trivetpb.Compare_FIELD
		}
	}
	for _, ops := range [...][]*trivetpb.Op{txn.GetThen(), txn.GetElse()} {
		for _, inner := range ops {
			canonicalize(inner)
		}
	}
}
