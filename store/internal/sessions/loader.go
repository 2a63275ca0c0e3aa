package sessions

import (
	"encoding/binary"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/validate"
)

// Keep selects the cached results that a Loader retains. The others are only charged and hashed, which suffices to
// verify a snapshot.
type Keep struct{ SessionResults, KeyedResults bool }

// Loader fills a Table from snapshot records. Its methods return what is wrong with a record, or "".
type Loader struct {
	t    *Table
	keep Keep

	session              *session // the last session, whose cached results may follow
	lastSession, lastSeq uint64
	lastKeyed            string
}

// Loader returns a loader for t, which must be empty.
func (t *Table) Loader(keep Keep) *Loader { return &Loader{t: t, keep: keep} }

// AddSession adds a session. Its cached results follow in the next records.
func (in *Loader) AddSession(m *trivetpb.SnapshotSession) string {
	switch {
	case m == nil || validate.HasUnknown(m):
		return "a session has a field that is not known"
	case m.Id <= in.lastSession || m.Id >= 1<<ledger.IDBits:
		return "a session's id is not after the one before"
	case ledger.CheckTTL(m.TtlMs, ledger.MaxSessionTTLMS) != nil || !in.t.st.ValidDeadline(m.DeadlineMs, m.TtlMs):
		return "a session's ttl or deadline"
	case m.Node && in.t.nodeSessions >= MaxNodeSessions,
		!m.Node && in.t.st.Exceeds(ledger.SharedSessions, 1):
		return "there are too many sessions"
	case !in.t.st.ValidOwner(m.Owner):
		return "a session's owner"
	}
	in.lastSession, in.lastSeq = m.Id, m.Ack
	in.session = &session{id: m.Id, ttlMS: m.TtlMs, deadlineMS: m.DeadlineMs, ack: m.Ack, node: m.Node, owner: m.Owner}
	in.t.addSession(in.session)
	return ""
}

// AddResult adds a cached result of the last session, or an idempotency key.
func (in *Loader) AddResult(m *trivetpb.SnapshotAnswer) string {
	switch {
	case m == nil || m.Result == nil || validate.AnyUnknown(m.ProtoReflect()):
		return "an answer has a field that is not known"
	case m.Result.Replayed:
		return "an answer is of a repeat"
	case m.Session == 0:
		return in.addKeyed(m)
	case in.session == nil || m.Session != in.session.id:
		return "an answer is of another session"
	case m.Seq <= in.lastSeq || m.Seq-in.session.ack > MaxOpenSeqs:
		return "an answer's seq"
	case len(m.IdempotencyKey)+len(m.Fingerprint)+len(m.Owner) > 0 || m.DeadlineMs|m.Token != 0 || m.Compact:
		return "an answer has two identities"
	}
	in.lastSeq = m.Seq
	s, bytes := in.session, in.t.chargeOf(m.Result)
	if s.node && s.bytes+bytes > maxNodeAnswerBytes ||
		!s.node && (s.bytes+bytes > ledger.MaxSessionAnswerBytes || in.t.st.Exceeds(ledger.SharedResultBytes, bytes)) {
		return "the answers are too large"
	}
	if !in.keep.SessionResults {
		s.bytes += bytes
		in.t.countResults(s, 1, bytes, resultHash(s.id, m.Seq, bytes))
		return ""
	}
	in.t.addResult(s, m.Seq, m.Result, bytes, in.t.encodePlain(m.Result))
	return ""
}

func (in *Loader) addKeyed(m *trivetpb.SnapshotAnswer) string {
	key := cast.String(m.IdempotencyKey)
	order := keyedOrder(m.DeadlineMs, scopedKey(key, m.Owner))
	taken := in.t.keyedOf(key, m.Owner) != nil
	switch {
	case len(key) == 0 || len(key) > MaxIdempotencyKeyBytes || len(m.Fingerprint) != FingerprintBytes || m.Seq != 0:
		return "an answer's idempotency key or fingerprint"
	case !in.t.st.ValidOwner(m.Owner), m.Token != 0 && (m.Owner == "" || !in.t.st.ValidAccount(m.Owner)):
		return "an idempotency key's owner"
	case !in.t.st.ValidDeadline(m.DeadlineMs, IdempotencyMS):
		return "an idempotency key's deadline"
	case order <= in.lastKeyed || taken:
		return "an idempotency key is not after the one before"
	}
	k := in.t.newKeyed(key, m.Owner, m.DeadlineMs, m.Result, m.Compact && in.t.st.Settings.Level >= levels.CompactKeyed)
	switch {
	case k.compact != m.Compact:
		return "an idempotency key cannot be compact"
	case in.t.st.Exceeds(ledger.SharedKeyedBytes, k.bytes):
		return "the idempotency keys are too large"
	}
	in.lastKeyed = order
	k.token = m.Token
	if !in.keep.KeyedResults {
		k.record, k.large = order, resultPlaceholder
	}
	copy(k.fingerprint[:], m.Fingerprint)
	in.t.addKeyed(k)
	return ""
}

// resultPlaceholder replaces a cached result of which only the charge is needed.
var resultPlaceholder = &trivetpb.Result{}

// keyedOrder returns the sort key of an idempotency key: its deadline, then the key.
func keyedOrder(deadlineMS uint64, key string) string {
	b := make([]byte, 0, 8+len(key))
	b = binary.BigEndian.AppendUint64(b, deadlineMS)
	return cast.String(append(b, key...))
}
