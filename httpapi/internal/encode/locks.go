package encode

import (
	"encoding/base64"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func holder(h *trivetpb.LockHolder) apijson.Holder {
	return apijson.Holder{Token: h.Token, Lease: h.Lease, Owner: &h.Owner, TTL: apijson.Milliseconds(h.TtlMs)}
}

// HolderMessage converts a store.LockHolder to its protobuf message.
func HolderMessage(h store.LockHolder) *trivetpb.LockHolder {
	return &trivetpb.LockHolder{Token: h.Token, Lease: h.Lease, Owner: h.Owner, TtlMs: h.TTLMS}
}

// LockAcquired returns the new holder of a lock.
func LockAcquired(name []byte, h *trivetpb.LockHolder) apijson.HeldLock {
	return apijson.HeldLock{Named: apijson.NewNamed(name), Holder: holder(h)}
}

// LockRenewed returns the renewal of a lock.
func LockRenewed(name []byte, h *trivetpb.LockHolder) apijson.HeldLock {
	doc := LockAcquired(name, h)
	doc.Owner, doc.Remaining = nil, new(doc.TTL)
	return doc
}

func listedLock(info store.LockInfo) apijson.Lock {
	doc := apijson.Lock{Named: apijson.NewNamed(info.Name), Waiting: uint64(info.Waiting)}
	if h := info.Holder; h != nil {
		doc.Holder = new(holder(HolderMessage(*h)))
		doc.Holder.Remaining = new(apijson.Milliseconds(h.RemainingMS))
	}
	return doc
}

// Lock returns the holder and the queue of a lock.
func Lock(name []byte, info store.LockInfo) apijson.Lock {
	info.Name = string(name)
	doc := listedLock(info)
	doc.Queue = apijson.ListOf(info.Queue, func(waiter store.LockHolder) apijson.Waiter {
		return apijson.Waiter{Token: waiter.Token, Owner: waiter.Owner, Remaining: apijson.Milliseconds(waiter.RemainingMS)}
	})
	return doc
}

// Locks writes a page of locks.
func (w *Writer) Locks(revision uint64, locks []store.LockInfo, more bool) {
	doc := apijson.Locks{Revision: revision, Locks: apijson.ListOf(locks, listedLock)}
	if more {
		doc.Next = base64.RawURLEncoding.EncodeToString([]byte(locks[len(locks)-1].Name))
	}
	w.document(doc)
}
