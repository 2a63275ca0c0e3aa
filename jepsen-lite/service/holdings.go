package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"trivet/client"
)

// HoldTTL is the default TTL of a lock. A fault must last longer to show that renewals get through.
const HoldTTL = 10 * time.Second

// Holdings are a lock, a watch, a pool membership and a job of one client.
type Holdings struct {
	client *client.Client
	name   string
	lock   *client.Lock
	member *client.PoolMember
	// ownership ends if the instance loses its partition, even if it gets it back.
	ownership *client.Ownership
	job       *client.Job
	// watched receives nil when the watch delivers the write of Check, or the error that ended it.
	watched chan error
}

// Hold acquires Holdings under a unique name. They last until ctx is done and the client is closed.
func Hold(ctx context.Context, c *client.Client, name string) (*Holdings, error) {
	return HoldThrough(ctx, c, name, 0)
}

// HoldThrough is Hold for a cluster that will accept no write, and so no renewal, during an outage of that length.
func HoldThrough(ctx context.Context, c *client.Client, name string, outage time.Duration) (*Holdings, error) {
	ttl := HoldTTL + outage
	h := &Holdings{client: c, name: name, watched: make(chan error, 1)}
	put, err := c.Put(ctx, name, nil)
	if err != nil {
		return nil, err
	}
	go func() {
		for _, err := range c.Watch(ctx, client.Prefix(name+"/"), client.FromRevision(put.Revision)) {
			h.watched <- err
			return
		}
	}()
	if h.lock, err = c.Lock(ctx, name, client.WithTTL(ttl)); err != nil {
		return nil, err
	}
	// An owner that cannot renew gives up its partitions after the shorter of TTL and Handover.
	if _, err = c.Pool(name).Create(ctx, client.PoolSettings{Partitions: 4, TTL: ttl, Handover: ttl}); err != nil {
		return nil, err
	}
	if h.member, err = c.Pool(name).Join(ctx, client.Instance{Address: "127.0.0.1:1"}); err != nil {
		return nil, err
	}
	for h.ownership = range h.member.Assigned(ctx) {
		break
	}
	if h.ownership == nil {
		return nil, errors.New("the pool assigned no partition")
	}
	if _, err = c.Queue(name).Enqueue(ctx, []byte(Value)); err != nil {
		return nil, err
	}
	h.job, err = c.Queue(name).Receive(ctx, client.Visibility(ttl))
	return h, err
}

// Check reports what was lost. It uses up the job and the watch, so it can be called only once.
func (h *Holdings) Check(ctx context.Context) (lost error) {
	ctx, cancel := context.WithTimeout(ctx, Grace)
	defer cancel()
	note := func(what string, err error) {
		if err != nil {
			lost = errors.Join(lost, fmt.Errorf("%s: %w", what, err))
		}
	}
	note("pool membership", context.Cause(h.member.Context()))
	note("pool partition", context.Cause(h.ownership.Context()))
	note("job", errors.Join(h.job.Err(), h.job.Done(ctx)))
	_, err := h.client.Put(ctx, h.name+"/checked", nil, h.lock.Guard())
	if note("lock", errors.Join(h.lock.Err(), err)); err != nil {
		return lost
	}
	select {
	case err := <-h.watched:
		note("watch", err)
	case <-ctx.Done():
		note("watch", errors.New("a write was not delivered in time"))
	}
	return lost
}
