package client

import (
	"context"
	"iter"
	"net/http"
	"strings"
	"time"

	"trivet/internal/apijson"
)

// LockHolder describes the holder of a lock or a waiter.
type LockHolder struct {
	// Token is the fencing token, which increases with each holder. A waiter is assigned its token
	// before it acquires the lock.
	Token uint64
	// Lease is the ID of the lock's lease, or 0 for a waiter.
	Lease uint64
	// Owner is the description given with WithOwner.
	Owner string
	// TTL is the lock's TTL, or 0 for a waiter.
	TTL time.Duration
	// Remaining is the time until the lock expires or the wait times out. It is 0 in Error.Holder.
	Remaining time.Duration
}

// LockInfo describes a lock at the time it was read.
type LockInfo struct {
	Name string
	// Holder is nil if the lock is free.
	Holder *LockHolder
	// Queue lists the first waiters in order. Waiting is the total number of waiters.
	Queue   []LockHolder
	Waiting uint64
}

// GetLock returns the holder and the waiters of a lock. A free lock is not an error.
func (c *Client) GetLock(ctx context.Context, name string, opts ...Freshness) (LockInfo, error) {
	op := describeLock(name)
	p := freshnessParams(opts)
	r := &request{op: op, method: http.MethodGet, path: lockPath(name)}
	if e := firstOf(checkLockName(op, name), p.addFreshness(op, c.Revision(), &r.query)); e != nil {
		return LockInfo{}, e
	}
	doc := expectJSON(r, "queue", func(j *apijson.Lock) bool { return j.Queue != nil })
	if err := c.do(ctx, r); err != nil {
		return LockInfo{}, err
	}
	return lockInfoOf(name, *doc), nil
}

// Locks returns an iterator over the held locks whose names start with prefix, in byte order. It
// sets LockInfo.Waiting but not LockInfo.Queue. Pages are fetched on demand and may reflect
// different times, but a lock that is held throughout is yielded exactly once. An error ends the
// iteration, as with List.
func (c *Client) Locks(ctx context.Context, prefix string, opts ...Freshness) iter.Seq2[LockInfo, error] {
	return func(yield func(LockInfo, error) bool) {
		if err := c.locks(ctx, prefix, opts, func(l LockInfo) bool { return yield(l, nil) }); err != nil {
			yield(LockInfo{}, err)
		}
	}
}

func (c *Client) locks(ctx context.Context, prefix string, opts []Freshness, visit func(LockInfo) bool) error {
	const op = "locks"
	p := freshnessParams(opts)
	for cursor := ""; ; {
		r := &request{op: op, method: http.MethodGet, path: strings.TrimSuffix(locksPrefix, "/")}
		if e := p.addFreshness(op, c.Revision(), &r.query); e != nil {
			return e
		}
		if prefix != "" {
			r.query.addBytes("prefix", prefix)
		}
		if cursor != "" {
			r.query.add("cursor", cursor)
		}
		doc := expectJSON(r, "complete list of locks", func(j *apijson.Locks) bool {
			return isPage(j.Locks, j.Next, func(l *apijson.Lock) bool { return l.Holder != nil })
		})
		if err := c.do(ctx, r); err != nil {
			return err
		}
		for l := range doc.Locks {
			if !visit(lockInfoOf(apijson.Join(l.Name, l.Name64), l)) {
				return nil
			}
		}
		if cursor = doc.Next; cursor == "" {
			return nil
		}
	}
}

func lockPath(name string) string { return locksPrefix + escaped(name) }

func describeLock(name string) string { return "lock " + quoteShort(name) }

func lockInfoOf(name string, j apijson.Lock) LockInfo {
	info := LockInfo{Name: name, Waiting: j.Waiting}
	for _, w := range j.Queue.Slice() {
		info.Queue = append(info.Queue, LockHolder{Token: w.Token, Owner: w.Owner, Remaining: time.Duration(w.Remaining)})
	}
	if j.Holder != nil {
		info.Holder = new(holderOf(*j.Holder))
	}
	return info
}

func holderOf(j apijson.Holder) LockHolder {
	return LockHolder{
		Token: j.Token, Lease: j.Lease, Owner: apijson.Value(j.Owner), TTL: time.Duration(j.TTL), Remaining: time.Duration(apijson.Value(j.Remaining)),
	}
}
