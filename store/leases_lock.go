package store

import (
	"unicode/utf8"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// Limits of locks. Apply enforces them, so they must never change.
const (
	// MaxLockNameBytes is the maximum length of a lock's name, which cannot be empty.
	MaxLockNameBytes = 1024
	MaxOwnerBytes    = 1024
	// MaxWaitMS is the longest wait of one request for a lock.
	MaxWaitMS = 60 * 60 * 1000
)

// lock is a held lock. Free locks have no state.
//
// A request gets its token on arrival, from one sequence for all locks. The queue is FIFO, so it is in token
// order, and each holder's token exceeds those of all earlier holders, as fencing requires.
type lock struct {
	token uint64
	// lease is the holder's lease, which names the lock in turn.
	lease uint64
	owner string
	// queue holds the waiters' tokens, and is nil until the first one arrives. It is owned by the writer; Views
	// derive it from the waiters.
	queue *btrees.Map[uint64, struct{}]
}

// waiter is a request that waits for a lock.
type waiter struct {
	lock       string
	owner      string
	account    string      // the token name that it is charged to
	ttlMS      uint64      // the TTL of the lease that it will get with the lock
	deadlineMS uint64      // when the wait times out
	due        *ledger.Due // owned by the writer
}

func (l *lock) hash(name string) uint64 {
	return statehash.Mix(statehash.Lock, statehash.OfText(name), l.token, l.lease, statehash.OfText(l.owner))
}

func (w *waiter) hash(token uint64) uint64 {
	return statehash.Mix(statehash.Waiter, token, statehash.OfText(w.lock), statehash.OfText(w.owner), w.ttlMS, w.deadlineMS) + statehash.OfOwner(token, w.account)
}

func (a *applier) lockAcquire(c *trivetpb.LockAcquire, result *trivetpb.Result) *trivetpb.Problem {
	name := cast.String(c.Name)
	l, held := a.leases.locks.Get(name)
	if held && a.continueWait(c, name, l, result) {
		return nil
	}
	switch {
	case !held:
		if p := a.roomForLease(true); p != nil {
			return p
		}
		if p := a.roomForLock(c); p != nil {
			return p
		}
		a.nextToken++
		l = a.hold(name, lock{}, a.nextToken, c.Owner, a.Account, c.TtlMs)
		a.leases.setHolderResult(result, l)
		return nil
	case c.WaitMs == 0:
		p := trivetpb.Problemf(trivetpb.Code_LOCKED, "the lock is held with token %d", l.token)
		p.Holder = a.leases.holder(l)
		return p
	case !a.Fits(ledger.SharedWaiters, a.Account, 1):
		return a.WithTokenUsage(ledger.SharedWaiters, a.Account, trivetpb.Problemf(trivetpb.Code_OVERLOADED, "too many requests are waiting for locks (%d)", a.leases.waiters.Len()))
	}
	if p := a.roomForLock(c); p != nil {
		return p
	}
	a.nextToken++
	w := waiter{lock: name, owner: c.Owner, account: a.Account, ttlMS: c.TtlMs, deadlineMS: ledger.After(a.ClockMS, c.WaitMs)}
	a.addWaiter(name, l, a.nextToken, w)
	a.leases.changedTokens = append(a.leases.changedTokens, a.nextToken)
	a.setWaiterResult(result, a.nextToken, &w)
	return nil
}

// continueWait lets a request take over the queue position, or the lock, of an earlier request, and reports
// whether it did. Each wait is limited so that dead clients leave the queue; a live client keeps its position
// by continuing before the timeout.
func (a *applier) continueWait(c *trivetpb.LockAcquire, name string, l lock, result *trivetpb.Result) bool {
	if len(c.Continues) == 0 || a.Settings.Level < levels.Continues {
		return false
	}
	earlier := a.sessions.ResultOf(&a.Origin, cast.String(c.Continues), func(r *trivetpb.Result) bool {
		token := r.GetLock().GetHolder().GetToken()
		w, _ := a.leases.waiters.Get(token)
		return token == l.token || w.lock == name
	})
	if earlier == nil {
		return false
	}
	token := earlier.GetLock().GetHolder().GetToken()
	if token != 0 && l.token == token {
		a.leases.setHolderResult(result, l)
		return true
	}
	w, waits := a.leases.waiters.Get(token)
	if !waits || w.lock != name {
		return false
	}
	a.dropWaiter(token, w, l)
	w.deadlineMS = ledger.After(a.ClockMS, c.WaitMs)
	a.addWaiter(name, l, token, w)
	a.setWaiterResult(result, token, &w)
	return true
}

func (a *applier) setWaiterResult(result *trivetpb.Result, token uint64, w *waiter) {
	out := &trivetpb.LockResult{
		Holder:  &trivetpb.LockHolder{Token: token, Owner: w.owner, TtlMs: w.ttlMS},
		Waiting: true,
	}
	if a.Settings.Level >= levels.Continues {
		out.DeadlineMs = w.deadlineMS
	}
	result.Result = &trivetpb.Result_Lock{Lock: out}
}

func (a *applier) lockKeepAlive(c *trivetpb.LockKeepAlive, result *trivetpb.Result) *trivetpb.Problem {
	l, p := a.heldWith(c.Name, c.Token)
	if p != nil {
		return p
	}
	held, _ := a.leases.byID.Get(l.lease)
	a.renew(l.lease, held)
	a.leases.setHolderResult(result, l)
	return nil
}

// lockRelease ends the lock's lease, which also deletes the keys attached to it.
func (a *applier) lockRelease(c *trivetpb.LockRelease, result *trivetpb.Result) *trivetpb.Problem {
	l, p := a.heldWith(c.Name, c.Token)
	if p != nil {
		return p
	}
	held, _ := a.leases.byID.Get(l.lease)
	a.endLease(l.lease, held)
	result.Result = &trivetpb.Result_Lock{Lock: &trivetpb.LockResult{}}
	return nil
}

func (a *applier) lockCancel(c *trivetpb.LockCancel, result *trivetpb.Result) *trivetpb.Problem {
	w, waits := a.leases.waiters.Get(c.Token)
	if waits && w.lock == cast.String(c.Name) {
		if c.DeadlineMs != 0 && c.DeadlineMs != w.deadlineMS && a.Settings.Level >= levels.Continues {
			return trivetpb.Problemf(trivetpb.Code_GUARD_FAILED, "another request has taken over the place in the queue")
		}
		a.leaveQueue(c.Token)
		result.Result = &trivetpb.Result_Lock{Lock: &trivetpb.LockResult{}}
		return nil
	}
	if c.Release {
		return a.lockRelease(&trivetpb.LockRelease{Name: c.Name, Token: c.Token}, result)
	}
	l, p := a.heldWith(c.Name, c.Token)
	if p != nil {
		return p
	}
	a.leases.setHolderResult(result, l)
	return nil
}

// heldWith returns the lock if it is held with the token.
func (st *state) heldWith(name []byte, token uint64) (lock, *trivetpb.Problem) {
	l, held := st.leases.locks.Get(cast.String(name))
	switch {
	case !held:
		return l, trivetpb.Problemf(trivetpb.Code_GUARD_FAILED, "nobody holds the lock %q", st.nameForDetail(name))
	case l.token != token:
		return l, trivetpb.Problemf(trivetpb.Code_GUARD_FAILED, "the lock %q is held with token %d, not %d", st.nameForDetail(name), l.token, token)
	}
	return l, nil
}

// maxNameInDetail limits a name in a problem's text, because the text may be cached without being charged.
const maxNameInDetail = 64

// nameForDetail returns a lock's name, truncated for a problem's text.
func (st *state) nameForDetail(name []byte) []byte {
	if st.Settings.Level < levels.DetailUncounted || len(name) <= maxNameInDetail {
		return name
	}
	return append(name[:maxNameInDetail:maxNameInDetail], "…"...)
}

func (room *leaseRoom) holder(l lock) *trivetpb.LockHolder {
	held, _ := room.byID.Get(l.lease)
	return &trivetpb.LockHolder{Token: l.token, Lease: l.lease, Owner: l.owner, TtlMs: held.ttlMS}
}

func (room *leaseRoom) setHolderResult(result *trivetpb.Result, l lock) {
	result.Result = &trivetpb.Result_Lock{Lock: &trivetpb.LockResult{Holder: room.holder(l)}}
}

// hold grants the lock to a token. The caller must have checked the limit on leases.
func (a *applier) hold(name string, l lock, token uint64, owner, account string, ttlMS uint64) lock {
	l.token, l.owner = token, owner
	l.lease = a.grant(lease{ttlMS: ttlMS, lock: name, owner: account})
	a.setLock(name, account, l)
	a.leases.changedTokens = append(a.leases.changedTokens, token)
	return l
}

func (st *state) setLock(name, account string, l lock) {
	st.leases.locks.Set(name, l)
	st.totals.rest += l.hash(name)
	st.Shares[ledger.SharedLockBytes].Add(account, int64(lockBytes(name, l.owner)))
}

// lockEnded passes a lock whose lease has ended to the first waiter, with a new lease for its full TTL. That
// needs no limit check, because it replaces the old lease.
func (a *applier) lockEnded(name, account string) {
	l, _ := a.leases.locks.Get(name)
	a.leases.changedTokens = append(a.leases.changedTokens, l.token)
	a.totals.rest -= l.hash(name)
	a.Shares[ledger.SharedLockBytes].Add(account, -int64(lockBytes(name, l.owner)))
	if l.queue != nil {
		if token, _, waits := btrees.Of(l.queue).Min(); waits {
			w, _ := a.leases.waiters.Get(token)
			a.dropWaiter(token, w, l)
			a.hold(name, l, token, w.owner, w.account, w.ttlMS)
			return
		}
	}
	a.leases.locks.Remove(name)
}

// leaveQueue removes a waiter that did not get the lock.
func (a *applier) leaveQueue(token uint64) {
	w, _ := a.leases.waiters.Get(token)
	l, _ := a.leases.locks.Get(w.lock) // it exists, because it has a waiter
	a.dropWaiter(token, w, l)
	a.leases.changedTokens = append(a.leases.changedTokens, token)
}

// addWaiter adds a waiting request. Its token determines its position in the queue.
func (st *state) addWaiter(name string, l lock, token uint64, w waiter) {
	if l.queue == nil {
		l.queue = new(btrees.Map[uint64, struct{}])
		st.leases.locks.Set(name, l)
	}
	btrees.Of(l.queue).Set(token, struct{}{})
	w.due = &ledger.Due{DeadlineMS: w.deadlineMS, Kind: ledger.DueWaiter, ID: token}
	st.Dues.Push(w.due)
	st.leases.waiters.Set(token, w)
	st.totals.rest += w.hash(token)
	st.countWaiter(&w, 1)
}

func (st *state) dropWaiter(token uint64, w waiter, l lock) {
	btrees.Of(l.queue).Delete(token)
	st.Dues.Remove(w.due)
	st.leases.waiters.Remove(token)
	st.totals.rest -= w.hash(token)
	st.countWaiter(&w, -1)
}

func (st *state) countWaiter(w *waiter, n int64) {
	st.Shares[ledger.SharedWaiters].Add(w.account, n)
	st.Shares[ledger.SharedLockBytes].Add(w.account, n*int64(lockBytes(w.lock, w.owner)))
}

func checkLockName(name []byte) *trivetpb.Problem {
	if n := len(name); n == 0 || n > MaxLockNameBytes {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the lock's name has %d bytes, and may have 1 to %d", n, MaxLockNameBytes)
	}
	return nil
}

func checkLockAcquire(c *trivetpb.LockAcquire, longestTTL uint64) *trivetpb.Problem {
	if p := checkLockName(c.Name); p != nil {
		return p
	}
	if p := ledger.CheckTTL(c.TtlMs, longestTTL); p != nil {
		return p
	}
	switch n := len(c.Owner); {
	case len(c.Continues) > MaxIdempotencyKeyBytes:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the request to continue has an idempotency key of %d bytes; the limit is %d", len(c.Continues), MaxIdempotencyKeyBytes)
	case len(c.Continues) > 0 && c.WaitMs == 0:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a request that continues a wait must specify its duration")
	case c.WaitMs > MaxWaitMS:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the wait is %d ms, and may be %d", c.WaitMs, uint64(MaxWaitMS))
	case n > MaxOwnerBytes:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the owner has %d bytes, and may have %d", n, MaxOwnerBytes)
	case !utf8.ValidString(c.Owner):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the owner is not UTF-8")
	}
	return nil
}
