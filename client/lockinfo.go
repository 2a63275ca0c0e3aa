package client

import (
	"context"
	"errors"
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
	var info LockInfo
	r.decode = func(a *response) error {
		var doc struct {
			Queue   *[]holderJSON `json:"queue"`
			Holder  *holderJSON   `json:"holder"`
			Waiting uint64        `json:"waiting"`
		}
		if err := decodeJSON(a, &doc); err != nil {
			return err
		}
		if doc.Queue == nil {
			return missing("queue")
		}
		info = LockInfo{Name: name, Holder: doc.Holder.info(), Waiting: doc.Waiting}
		for i := range *doc.Queue {
			info.Queue = append(info.Queue, (*doc.Queue)[i].holder())
		}
		return nil
	}
	if err := c.do(ctx, r); err != nil {
		return LockInfo{}, err
	}
	return info, nil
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
		var page []LockInfo
		r.decode = func(a *response) error {
			var doc struct {
				Locks *[]struct {
					Name    string      `json:"name"`
					Name64  []byte      `json:"name64"`
					Holder  *holderJSON `json:"holder"`
					Waiting uint64      `json:"waiting"`
				} `json:"locks"`
				Next string `json:"next"`
			}
			if err := decodeJSON(a, &doc); err != nil {
				return err
			}
			if doc.Locks == nil {
				return missing("locks")
			}
			if doc.Next != "" && len(*doc.Locks) == 0 {
				return errors.New("empty page before the end of the list")
			}
			page, cursor = nil, doc.Next
			for _, l := range *doc.Locks {
				if l.Holder == nil {
					return missing("holder")
				}
				page = append(page, LockInfo{Name: l.Name + string(l.Name64), Holder: l.Holder.info(), Waiting: l.Waiting})
			}
			return nil
		}
		if err := c.do(ctx, r); err != nil {
			return err
		}
		for _, info := range page {
			if !visit(info) {
				return nil
			}
		}
		if cursor == "" {
			return nil
		}
	}
}

func lockPath(name string) string { return locksPrefix + escaped(name) }

func describeLock(name string) string { return "lock " + quoteShort(name) }

// holderJSON is the JSON form of a LockHolder.
type holderJSON struct {
	Token     uint64           `json:"token"`
	Lease     uint64           `json:"lease"`
	Owner     string           `json:"owner"`
	TTL       apijson.Duration `json:"ttl"`
	Remaining apijson.Duration `json:"remaining"`
}

// info is like holder, but returns nil for a nil j.
func (j *holderJSON) info() *LockHolder {
	if j == nil {
		return nil
	}
	holder := j.holder()
	return &holder
}

func (j *holderJSON) holder() LockHolder {
	return LockHolder{
		Token: j.Token, Lease: j.Lease, Owner: j.Owner,
		TTL: time.Duration(j.TTL), Remaining: time.Duration(j.Remaining),
	}
}
