package store

import (
	"context"
	"slices"
	"strings"
	"sync"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
)

// LockHolder describes a lock's holder or a waiter.
type LockHolder struct {
	// Token is the fencing token, which exceeds those of all earlier holders. A waiter already has its token.
	Token uint64
	// Lease is the holder's lease, or 0 for a waiter.
	Lease uint64
	Owner string
	TTLMS uint64
	// RemainingMS is the time until the lease or the wait expires.
	RemainingMS uint64
}

// LockInfo describes a held lock and its waiters.
type LockInfo struct {
	Name string
	// Holder is never nil.
	Holder *LockHolder
	// Queue holds the first waiters in order, and Waiting is their total number.
	Queue   []LockHolder
	Waiting int
}

// Lock returns a lock's holder and up to queueLimit waiters. It returns false if the lock is free.
func (s *Store) Lock(name string, queueLimit int) (LockInfo, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	l, held := s.state.leases.locks.Get(name)
	if !held {
		return LockInfo{}, false
	}
	holder := s.state.lockHolder(l)
	info := LockInfo{Name: name, Holder: &holder}
	if l.queue != nil {
		info.Waiting = btrees.Of(l.queue).Len()
		btrees.Of(l.queue).Scan(func(token uint64, _ struct{}) bool {
			if len(info.Queue) >= queueLimit {
				return false
			}
			w, _ := s.state.leases.waiters.Get(token)
			info.Queue = append(info.Queue, LockHolder{
				Token: token, Owner: w.owner, TTLMS: w.ttlMS, RemainingMS: s.state.Remaining(w.deadlineMS),
			})
			return true
		})
	}
	return info, true
}

// Locks returns up to limit held locks with the given prefix, in byte order after the given name,
// and whether there are more. Queues are omitted. It holds the read lock, so limit should be
// moderate.
func (s *Store) Locks(prefix, after string, limit int) (infos []LockInfo, more bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	btrees.Of(s.state.leases.locks.Map).Ascend(max(prefix, after), func(name string, l lock) bool {
		switch {
		case name == after: // an empty after matches nothing, because names are not empty
			return true
		case !strings.HasPrefix(name, prefix):
			return false
		case len(infos) >= limit:
			more = true
			return false
		}
		holder := s.state.lockHolder(l)
		info := LockInfo{Name: name, Holder: &holder}
		if l.queue != nil {
			info.Waiting = btrees.Of(l.queue).Len()
		}
		infos = append(infos, info)
		return true
	})
	return infos, more
}

func (st *state) lockHolder(l lock) LockHolder {
	held, _ := st.leases.byID.Get(l.lease)
	return LockHolder{
		Token: l.token, Lease: l.lease, Owner: l.owner, TTLMS: held.ttlMS, RemainingMS: st.Remaining(held.deadlineMS),
	}
}

// AwaitLock waits until the token holds the lock, and returns the holder. If the token is neither
// holding nor waiting, it fails with a LOCKED *trivetpb.Problem that names any current holder.
// Other errors come from the context.
//
// It also waits for a token that this store has not seen yet, so the token may come from another
// member.
func (s *Store) AwaitLock(ctx context.Context, name string, token uint64) (LockHolder, error) {
	for {
		// Register before checking, so that no change is missed.
		changed := s.awaiting.add(token)
		holder, waits, err := s.lookUp(name, token)
		if !waits {
			s.awaiting.drop(token, changed)
			return holder, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			s.awaiting.drop(token, changed)
			return LockHolder{}, ctx.Err()
		}
	}
}

// lookUp returns AwaitLock's result, or sets waits if the call must keep waiting.
func (s *Store) lookUp(name string, token uint64) (holder LockHolder, waits bool, err error) {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	if token > s.state.nextToken || s.Loading() {
		return LockHolder{}, true, nil // this member has not applied the request yet, or is loading a snapshot
	}
	if w, ok := s.state.leases.waiters.Get(token); ok && w.lock == name {
		return LockHolder{}, true, nil
	}
	l, held := s.state.leases.locks.Get(name)
	if held && l.token == token {
		return s.state.lockHolder(l), false, nil
	}
	p := trivetpb.Problemf(trivetpb.Code_LOCKED, "token %d neither holds the lock nor waits for it any more", token)
	if held {
		p.Holder = s.state.leases.holder(l)
	}
	return LockHolder{}, false, p
}

// awaiting tracks the blocked AwaitLock calls by token.
type awaiting struct {
	mu    sync.Mutex
	calls btrees.Map[uint64, []chan struct{}]
}

// add returns a channel that is closed when the token's status may have changed.
func (w *awaiting) add(token uint64) chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := make(chan struct{})
	calls, _ := btrees.Of(&w.calls).Get(token)
	btrees.Of(&w.calls).Set(token, append(calls, changed))
	return changed
}

// drop unregisters a channel, which may already be closed.
func (w *awaiting) drop(token uint64, changed chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	calls, _ := btrees.Of(&w.calls).Get(token)
	calls = slices.DeleteFunc(calls, func(c chan struct{}) bool { return c == changed })
	if len(calls) == 0 {
		btrees.Of(&w.calls).Delete(token)
	} else {
		btrees.Of(&w.calls).Set(token, calls)
	}
}

// wake wakes the calls that wait for any of the tokens.
func (w *awaiting) wake(tokens []uint64) {
	if len(tokens) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, token := range tokens {
		calls, _ := btrees.Of(&w.calls).Delete(token)
		for _, c := range calls {
			close(c)
		}
	}
}

// wakeAll wakes all calls, because the state was replaced.
func (w *awaiting) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	btrees.Of(&w.calls).Scan(func(_ uint64, calls []chan struct{}) bool {
		for _, c := range calls {
			close(c)
		}
		return true
	})
	btrees.Of(&w.calls).Clear()
}
