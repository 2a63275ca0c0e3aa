package encode

import (
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// appendHolder appends the holder of a lock.
func appendHolder(b []byte, h *trivetpb.LockHolder) []byte {
	b = append(b, '{')
	b = appendHolderFields(b, h)
	return append(b, '}')
}

func appendHolderFields(b []byte, h *trivetpb.LockHolder) []byte {
	b = AppendNumber(b, `"token":`, h.Token)
	b = AppendNumber(b, `,"lease":`, h.Lease)
	b = AppendText(append(b, ','), "owner", h.Owner)
	return AppendDuration(b, `,"ttl":`, h.TtlMs)
}

// appendHeldBy appends the field holder, which is null if nobody holds the lock.
func appendHeldBy(b []byte, h *store.LockHolder) []byte {
	b = append(b, `,"holder":`...)
	if h == nil {
		return append(b, "null"...)
	}
	b = appendHolderFields(append(b, '{'), HolderMessage(*h))
	b = AppendDuration(b, `,"remaining":`, h.RemainingMS)
	return append(b, '}')
}

// HolderMessage converts a store.LockHolder to its protobuf message.
func HolderMessage(h store.LockHolder) *trivetpb.LockHolder {
	return &trivetpb.LockHolder{Token: h.Token, Lease: h.Lease, Owner: h.Owner, TtlMs: h.TTLMS}
}

// LockRenewed encodes the renewal of a lock.
func LockRenewed(name []byte, h *trivetpb.LockHolder) []byte {
	b := strictjson.AppendBytes([]byte{'{'}, "name", name)
	b = AppendNumber(b, `,"token":`, h.Token)
	b = AppendNumber(b, `,"lease":`, h.Lease)
	b = AppendDuration(b, `,"ttl":`, h.TtlMs)
	b = AppendDuration(b, `,"remaining":`, h.TtlMs)
	return append(b, '}', '\n')
}

// Lock encodes the holder and the queue of a lock.
func Lock(name []byte, info store.LockInfo) []byte {
	b := strictjson.AppendBytes([]byte{'{'}, "name", name)
	b = appendHeldBy(b, info.Holder)
	b = append(b, `,"queue":[`...)
	for i, waiter := range info.Queue {
		if i > 0 {
			b = append(b, ',')
		}
		b = AppendNumber(b, `{"token":`, waiter.Token)
		b = AppendText(append(b, ','), "owner", waiter.Owner)
		b = AppendDuration(b, `,"remaining":`, waiter.RemainingMS)
		b = append(b, '}')
	}
	b = AppendNumber(b, `],"waiting":`, uint64(info.Waiting))
	return append(b, '}', '\n')
}

// Locks writes a page of locks.
func (w *Writer) Locks(revision uint64, locks []store.LockInfo, more bool) {
	w.Buf.B = AppendNumber(w.Buf.B, `{"revision":`, revision)
	w.Buf.B = append(w.Buf.B, `,"locks":`...)
	w.appendArray(len(locks), func(b []byte, i int) []byte {
		b = strictjson.AppendBytes(append(b, '{'), "name", locks[i].Name)
		b = appendHeldBy(b, locks[i].Holder)
		return append(AppendNumber(b, `,"waiting":`, uint64(locks[i].Waiting)), '}')
	})
	if more {
		w.Buf.B = appendNext(w.Buf.B, []byte(locks[len(locks)-1].Name))
	}
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// LockAcquired encodes the new holder of a lock.
func LockAcquired(name []byte, holder *trivetpb.LockHolder) []byte {
	b := strictjson.AppendBytes([]byte{'{'}, "name", name)
	b = appendHolderFields(append(b, ','), holder)
	return append(b, '}', '\n')
}
