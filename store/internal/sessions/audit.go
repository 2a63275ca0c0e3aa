package sessions

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/ledger"
)

// Audit recomputes the table's derived data, and records its deadlines and every difference.
func (t *Table) Audit(a *ledger.Audit) {
	var count, clientBytes, nodeBytes, keyedBytes uint64
	nodes := 0
	btrees.Of(t.sessions.Map).Scan(func(_ uint64, s *session) bool {
		t.auditSession(a, s)
		if count += uint64(s.count); s.node {
			nodes, nodeBytes = nodes+1, nodeBytes+s.bytes
		} else {
			clientBytes += s.bytes
		}
		return true
	})
	btrees.Of(t.idempotencyByDeadline.Map).Scan(func(order string, k *idempotencyEntry) bool {
		a.Equal("the position of an idempotency key", order, keyedOrder(k.deadlineMS(), scopedKey(k.key(), k.owner())))
		a.Expect(t.keyedOf(k.key(), k.owner()) == k, "the idempotency key %q is not found by its name", k.key())
		a.Equal("the charge of an idempotency key", k.bytes, t.newKeyed(k.key(), k.owner(), k.deadlineMS(), k.result(), k.compact).bytes)
		count, keyedBytes = count+1, keyedBytes+k.bytes
		return true
	})
	a.Equal("the number of idempotency keys", btrees.Of(&t.idempotencyByKey).Len(), t.idempotencyByDeadline.Len())
	a.Equal("the number of member sessions", t.nodeSessions, nodes)
	a.Equal("the number of cached results", t.resultCount, count)
	a.Equal("the charge of all cached results", t.resultBytes, clientBytes+nodeBytes+keyedBytes)
	a.Equal("the share of client sessions", t.st.Shares[ledger.SharedSessions].Total(), int64(t.Len()-nodes))
	a.Equal("the share of their results", t.st.Shares[ledger.SharedResultBytes].Total(), int64(clientBytes))
	a.Equal("the share of idempotency keys", t.st.Shares[ledger.SharedKeyedBytes].Total(), int64(keyedBytes))
	a.Equal("the hash of the sessions", t.sum, Frozen{t.sessions.Map, t.idempotencyByDeadline.Map}.Rehash(t.st.Settings))
	a.Expect(t.session == nil && len(t.usedSessions) == 0, "a session is still in use after its entry")
	a.Expect(btrees.FrozenIsCurrent(&t.sessions), "the frozen copy of the sessions is outdated")
	a.Expect(btrees.FrozenIsCurrent(&t.idempotencyByDeadline), "the frozen copy of the idempotency keys is outdated")
}

func (t *Table) auditSession(a *ledger.Audit, s *session) {
	a.Dues[s.due] = s.deadlineMS
	a.Expect(!s.closed, "session %d is closed", s.id)
	a.Equal("the hash of a session", s.hash, s.hashNow())
	var own resultCache
	for i, p := range s.pages {
		used := 0
		for n, cached := range p.of {
			if r, seq := p.cachedResult(uint64(n)), p.number*ResultsPerPage+uint64(n); r != nil {
				a.Expect(seq > s.ack, "session %d keeps the acknowledged result %d", s.id, seq)
				a.Equal("the charge of a result", cached.bytes, t.chargeOf(r))
				used, own.bytes, own.sum = used+1, own.bytes+cached.bytes, own.sum+resultHash(s.id, seq, cached.bytes)
			}
		}
		a.Expect(used > 0, "session %d has an empty page", s.id)
		a.Expect(i == 0 || s.pages[i-1].number < p.number, "the pages of session %d are not sorted", s.id)
		a.Equal("the number of a page's results", p.used, used)
		own.count += uint32(used)
	}
	a.Equal("the number of a session's results", s.count, own.count)
	a.Equal("the charge of a session's results", s.bytes, own.bytes)
	a.Equal("the hash of a session's results", s.sum, own.sum)
}

// Rehash computes the copy's part of the state hash from scratch.
func (f Frozen) Rehash(settings ledger.Settings) (sum uint64) {
	of := Table{st: &ledger.State{Settings: settings}}
	btrees.Of(f.sessions).Scan(func(id uint64, s *session) bool {
		sum += s.hashNow()
		for _, p := range s.pages {
			for i := range uint64(ResultsPerPage) {
				if r := p.cachedResult(i); r != nil {
					sum += resultHash(id, p.number*ResultsPerPage+i, of.chargeOf(r))
				}
			}
		}
		return true
	})
	btrees.Of(f.keyed).Scan(func(_ string, k *idempotencyEntry) bool { sum += k.hash(); return true })
	return sum
}

// Peek returns a session's numbers and a function that finds its cached results, which is nil if there is no such
// session. Unlike Lookup and Freeze, it changes nothing, so tests can compare the table with a model.
func (t *Table) Peek(id uint64) (ttlMS, deadlineMS, ack uint64, find func(seq uint64) *trivetpb.Result) {
	if s, ok := t.sessions.Get(id); ok {
		return s.ttlMS, s.deadlineMS, s.ack, s.find
	}
	return 0, 0, 0, nil
}
