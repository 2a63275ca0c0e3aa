package client

import (
	"context"
	"errors"
	"iter"
)

// Election is one election among any number of candidates, of which one leads at a time. It is made
// by Client.Election, holds nothing, and may be used by any number of goroutines.
//
// It consists of a lock and a key of the same name. The holder of the lock leads, and the key has
// the value that the leader has published, for as long as it leads. The key is attached to the
// lock's lease, so it is deleted when the leadership ends, however that happens.
type Election struct {
	c    *Client
	name string
}

// Election returns the election with this name, which is also the key of the leader's value. It
// does not contact the cluster. An invalid name is refused by the calls.
func (c *Client) Election(name string) *Election { return &Election{c, name} }

// Leadership is an election that was won. It is kept alive until Resign, or until it is lost.
type Leadership struct {
	lock *Lock
}

// Campaign waits until this candidate leads: first come, first served, as with Lock, whose options
// it takes and whose errors it returns. A change of the cluster's own leader, or the loss of a
// node, only delays it. value is what others learn about the leader (Leader, Observe).
//
// If the value cannot be written, the candidate resigns, and Campaign returns the error of Put.
func (e *Election) Campaign(ctx context.Context, value []byte, opts ...LockOption) (*Leadership, error) {
	if err := checkKey("campaign for "+shown(e.name), e.name); err != nil {
		return nil, err
	}
	if e.c.track() == nil { // so that giveBack is in time for Close
		defer e.c.running.Done()
	}
	lock, err := e.c.Lock(ctx, e.name, opts...)
	if err != nil {
		return nil, err
	}
	l := &Leadership{lock}
	if err := l.Proclaim(ctx, value); err != nil {
		lock.k.stop()
		e.c.giveBack(e.name, lock.Token())
		return nil, err
	}
	return l, nil
}

// Context is for the leader's work: it ends before anybody else can lead. See Lock.Context.
func (l *Leadership) Context() context.Context { return l.lock.Context() }

// Err is nil while the leadership is held. See Lock.Err.
func (l *Leadership) Err() error { return l.lock.Err() }

// Token is the fencing token: a later leader has a greater one.
func (l *Leadership) Token() uint64 { return l.lock.Token() }

// Guard makes a write apply only while this leadership is held, whatever the clock of this process
// says. A leader should use it for all its writes.
func (l *Leadership) Guard() GuardOption { return l.lock.Guard() }

// Proclaim replaces the value that others learn. The error is ErrGuardFailed if the leadership was
// lost.
func (l *Leadership) Proclaim(ctx context.Context, value []byte) error {
	_, err := l.lock.c.Put(ctx, l.lock.name, value, WithLease(l.lock.Lease()), l.Guard())
	if errors.Is(err, ErrLeaseNotFound) {
		// The lease belongs to the lock, so the lock has ended with it.
		e := &Error{op: "proclaim " + shown(l.lock.name), Code: codeLockLost, Detail: "it has ended", Outcome: NotApplied, causes: []error{err, ErrGuardFailed}}
		return e
	}
	return err
}

// Resign ends the leadership: the value is deleted, and the next candidate leads. It is
// Lock.Unlock.
func (l *Leadership) Resign(ctx context.Context) error { return l.lock.Unlock(ctx) }

// Leader returns the leader's value, as an item. Its CreateRevision is different for each
// leadership. The error is ErrNotFound if nobody leads.
func (e *Election) Leader(ctx context.Context, opts ...GetOption) (Item, error) {
	return e.c.Get(ctx, e.name, opts...)
}

// Observe yields the leader's value now, and whenever it changes, until ctx ends or the caller
// breaks off. A nil item means that nobody leads. No change is left out, even if the caller is
// slow; but if the watch was away for longer than the cluster keeps its history, it goes on with
// the present leader. An error comes as the last pair, as with Watch.
func (e *Election) Observe(ctx context.Context) iter.Seq2[*Item, error] {
	return func(yield func(*Item, error) bool) {
		if err := checkKey("observe "+shown(e.name), e.name); err != nil {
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
