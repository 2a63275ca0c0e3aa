package encode

import (
	"strconv"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/gate"
	"trivet/internal/trivetpb"
	"trivet/internal/units"
	"trivet/store"
)

// appendLeaseFields appends the fields of a lease. The number of its keys is named key_count, because the field
// keys lists their names.
func appendLeaseFields(b []byte, l *store.LeaseInfo) []byte {
	b = AppendNumber(b, `"lease":`, l.ID)
	ttl, remaining := gate.LeaseTimes(l)
	b = AppendDuration(b, `,"ttl":`, ttl)
	b = AppendDuration(b, `,"remaining":`, remaining)
	if l.ExpiresAtMS != 0 {
		b = AppendText(append(b, ','), "expires_at", units.FormatDeadline(l.ExpiresAtMS))
	}
	b = AppendNumber(b, `,"key_count":`, l.Keys)
	if l.Lock != "" {
		b = strictjson.AppendBytes(append(b, ','), "lock", l.Lock)
	}
	if l.Pool != "" {
		b = AppendText(append(b, ','), "pool", l.Pool)
	}
	return b
}

// Lease writes a lease and its first keys.
func (w *Writer) Lease(info *store.LeaseInfo, keys []string, more bool) {
	w.Buf.B = appendLeaseFields(append(w.Buf.B, '{'), info)
	w.Buf.B = append(w.Buf.B, `,"more":`...)
	w.Buf.B = strconv.AppendBool(w.Buf.B, more)
	w.Buf.B = append(w.Buf.B, ',')
	appendList(w, "keys", keys)
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// Leases writes a page of leases.
func (w *Writer) Leases(revision uint64, leases []store.LeaseInfo, more bool) {
	w.Buf.B = AppendNumber(w.Buf.B, `{"revision":`, revision)
	w.Buf.B = append(w.Buf.B, `,"leases":`...)
	w.appendArray(len(leases), func(b []byte, i int) []byte { return append(appendLeaseFields(append(b, '{'), &leases[i]), '}') })
	if more && len(leases) > 0 {
		w.Buf.B = AppendNumber(w.Buf.B, `,"next":"`, leases[len(leases)-1].ID)
		w.Buf.B = append(w.Buf.B, '"')
	}
	w.Buf.B = append(w.Buf.B, '}', '\n')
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

// Session encodes a session that was opened or renewed.
func Session(session *trivetpb.SessionResult) []byte {
	b := AppendNumber(nil, `{"session":`, session.Session)
	b = AppendDuration(b, `,"ttl":`, session.TtlMs)
	return append(b, '}', '\n')
}
