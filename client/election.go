package client

import (
	"context"
	"errors"
	"iter"
)

// Election elects one leader at a time from any number of candidates. Create one with
// [Client.Election]. It holds no resources and is safe for concurrent use.
//
// An election consists of a lock and a key with the same name. The lock holder is the leader, and
// the key stores the value that it publishes. The key is attached to the lock's lease, so it is
// deleted whenever the leadership ends.
type Election struct {
	c    *Client
	name string
}

// Election returns a handle for the named election. The name is also the key of the leader's value.
// Election does not contact the cluster; the handle's methods report an invalid name.
func (c *Client) Election(name string) *Election { return &Election{c, name} }

// Leadership represents a won election. It is renewed in the background until it is resigned or
// lost.
type Leadership struct {
	lock *Lock
}

// Campaign blocks until the caller is elected, and publishes value for Leader and Observe. Candidates are
// elected in FIFO order. The options and errors are those of [Client.Lock]. A failover within the cluster only
// delays the call.
//
// If the value cannot be written, Campaign resigns and returns the error from [Leadership.Proclaim].
func (e *Election) Campaign(ctx context.Context, value []byte, opts ...LockOption) (*Leadership, error) {
	if err := checkKey("campaign for "+quoteShort(e.name), e.name); err != nil {
		return nil, err
	}
	if e.c.track() == nil { // makes Close wait, so that releaseInBackground below is guaranteed to run
		defer e.c.running.Done()
	}
	lock, err := e.c.Lock(ctx, e.name, opts...)
	if err != nil {
		return nil, err
	}
	l := &Leadership{lock}
	if err := l.Proclaim(ctx, value); err != nil {
		lock.k.stop()
		e.c.releaseInBackground(e.name, lock.Token())
		return nil, err
	}
	return l, nil
}

// Context returns a context that is canceled before another candidate can be elected. See
// [Lock.Context].
func (l *Leadership) Context() context.Context { return l.lock.Context() }

// Err returns nil while the leadership is held. See [Lock.Err].
func (l *Leadership) Err() error { return l.lock.Err() }

// Token returns the fencing token, which increases with each leader.
func (l *Leadership) Token() uint64 { return l.lock.Token() }

// Guard returns an option that applies a write only while this leadership is held, regardless of
// the local clock. A leader should guard all its writes.
func (l *Leadership) Guard() GuardOption { return l.lock.Guard() }

// Proclaim replaces the published value. It returns [ErrGuardFailed] if the leadership was lost.
func (l *Leadership) Proclaim(ctx context.Context, value []byte) error {
	_, err := l.lock.c.Put(ctx, l.lock.name, value, WithLease(l.lock.Lease()), l.Guard())
	if errors.Is(err, ErrLeaseNotFound) {
		// The lease belongs to the lock, so the lock is lost too.
		e := &Error{op: "proclaim " + quoteShort(l.lock.name), Code: codeLockLost, Detail: "it has expired or was revoked", Outcome: NotApplied, causes: []error{err, ErrGuardFailed}}
		return e
	}
	return err
}

// Resign gives up the leadership, which deletes the published value and elects the next candidate.
// It behaves like [Lock.Unlock].
func (l *Leadership) Resign(ctx context.Context) error { return l.lock.Unlock(ctx) }

// Leader returns the item that holds the leader's value, or [ErrNotFound] if there is no leader or the leader
// has not published its value yet. Each leadership has a distinct CreateRevision.
func (e *Election) Leader(ctx context.Context, opts ...GetOption) (Item, error) {
	return e.c.Get(ctx, e.name, opts...)
}

// Observe yields the leader's current value and each change to it, until ctx is done or the caller
// stops iterating. A nil item means that there is no leader. A slow caller misses no changes unless
// they have been compacted, in which case Observe resumes with the current leader. An error ends
// the iteration, as with Watch.
func (e *Election) Observe(ctx context.Context) iter.Seq2[*Item, error] {
	return func(yield func(*Item, error) bool) {
		if err := checkKey("observe "+quoteShort(e.name), e.name); err != nil {
			yield(nil, err)
			return
		}
		var first *Item
		for f, err := range e.c.Watch(ctx, Key(e.name), Initial(), WithResync()) {
			if err != nil {
				yield(nil, err)
				return
			}
			switch f.Kind {
			case FrameReset:
				first = nil
			case FrameItems:
				first = &f.Items[0]
			case FrameSynced:
				if !yield(first, nil) {
					return
				}
			case FrameChange:
				for i := range f.Events {
					var leader *Item
					if f.Events[i].Type == EventPut {
						leader = &f.Events[i].Item
					}
					if !yield(leader, nil) {
						return
					}
				}
			}
		}
	}
}
