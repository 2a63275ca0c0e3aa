package encode

import (
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"trivet/internal/apijson"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func leaseInfo(l store.LeaseInfo) apijson.LeaseInfo {
	ttl, remaining := gate.LeaseTimes(&l)
	info := apijson.LeaseInfo{
		ID: l.ID, TTL: apijson.Milliseconds(ttl), Remaining: new(apijson.Milliseconds(remaining)), KeyCount: l.Keys, Pool: l.Pool,
	}
	if l.ExpiresAtMS != 0 {
		info.ExpiresAt = time.UnixMilli(int64(l.ExpiresAtMS)).UTC()
	}
	if l.DeadlineMS != 0 {
		info.Deadline = time.UnixMilli(int64(l.DeadlineMS)).UTC()
	}
	if l.Lock != "" {
		info.Lock, info.Lock64 = apijson.Split(l.Lock)
	}
	return info
}

// Lease writes a lease and its first keys.
func (w *Writer) Lease(info *store.LeaseInfo, keys []string, more bool) {
	text := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !utf8.ValidString(key) })
	doc := apijson.LeaseStatus{LeaseInfo: leaseInfo(*info), More: more, Keys: apijson.List[string](slices.Values(text))}
	if len(text) < len(keys) {
		doc.Keys64 = apijson.ListOf(slices.DeleteFunc(slices.Clone(keys), utf8.ValidString), func(key string) []byte { return []byte(key) })
	}
	w.document(doc)
}

// Leases writes a page of leases.
func (w *Writer) Leases(revision uint64, leases []store.LeaseInfo, more bool) {
	doc := apijson.Leases{Revision: revision, Leases: apijson.ListOf(leases, leaseInfo)}
	if more && len(leases) > 0 {
		doc.Next = strconv.FormatUint(leases[len(leases)-1].ID, 10)
	}
	w.document(doc)
}

// Sessions writes a page of sessions.
func (w *Writer) Sessions(revision uint64, sessions []store.SessionInfo, more bool) {
	w.Buf.B = AppendNumber(w.Buf.B, `{"revision":`, revision)
	w.Buf.B = append(w.Buf.B, `,"sessions":`...)
	w.appendArray(len(sessions), func(b []byte, i int) []byte {
		one := &sessions[i]
		b = AppendNumber(b, `{"session":`, one.ID)
		b = AppendDuration(b, `,"ttl":`, one.TTLMS)
		b = AppendDuration(b, `,"remaining":`, one.RemainingMS)
		b = appendBool(b, `,"node":`, one.Node)
		if one.Owner != "" {
			b = AppendText(append(b, ','), "token_name", one.Owner)
		}
		return append(b, '}')
	})
	if more {
		w.Buf.B = AppendNumber(w.Buf.B, `,"next":"`, sessions[len(sessions)-1].ID)
		w.Buf.B = append(w.Buf.B, '"')
	}
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// Session returns a session that was opened or renewed.
func Session(session *trivetpb.SessionResult) apijson.Session {
	return apijson.Session{ID: session.Session, TTL: apijson.Milliseconds(session.TtlMs)}
}
