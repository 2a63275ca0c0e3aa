package httpapi

import (
	"context"
	"errors"
	"time"

	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// awaitKey implements the long poll of GET with wait_revision. It waits until the key differs from its state at
// revision since. A key that was created and deleted again between polls counts as unchanged.
//
// It returns false when the request's timeout expires. c.revision is the revision of the last check.
func awaitKey(c *call, key string, since uint64, o raftnode.ReadOptions) (changed bool, _ *trivetpb.Problem) {
	s, data := c.srv, c.srv.node.Store()
	ctx := c.begin()
	if o.Consistency != raftnode.Stale {
		o.MinRevision = max(o.MinRevision, since) // the client may have learned this revision from a member that is ahead
		// The request's own timeout is the length of the poll, so the default timeout detects isolation. That limit
		// covers the first read too, but not the response.
		var stop context.CancelFunc
		ctx, stop = s.gate.UntilIsolated(ctx, request.DefaultTimeout)
		defer stop()
		defer func(whole context.Context) { c.deadline = whole }(c.deadline)
		c.deadline = ctx
	}
	if p := c.awaitKeyRead(o, key); p != nil {
		if gate.Isolated(ctx) {
			return false, gate.ErrIsolated
		}
		return false, p
	}
	// The token may have been revoked in the meantime, and the wait would reveal when the key changes.
	if p := c.mayRead(access.Keys, []byte(key)); p != nil {
		return false, p
	}
	// The request may wait for a minute, so it must not take a slot from short requests.
	if !s.watching.Take(c.name(), 1) {
		return false, c.overloaded(refusedWatches, "too many concurrent "+string(refusedWatches)+" on this member")
	}
	defer s.watching.Release(c.name(), 1)
	c.releaseSlot()
	defer func() { c.setWriteDeadline(time.Now().Add(s.cfg.WriteTimeout)) }() // restart the write deadline, which the wait may have used up

	watched := &trivetpb.KeyRange{Start: []byte(key), End: append([]byte(key), 0)}
	for {
		// Watch before checking, so that no change is missed in between.
		w, err := data.Watch(watched, 0)
		if err != nil {
			return false, s.problemOf(err, false)
		}
		changed, revision, p := c.srv.keyChanged(key, since)
		if p == nil && !changed {
			if frame, err := w.Next(); frame != nil || err != nil { // the key changed during the check
				w.Close()
				continue
			}
			if c.proof.Consistency == raftnode.Linearizable {
				c.proof.Consistency = raftnode.Bounded // the proof predates the wait, so the response can no longer claim to be linearizable
			}
			select {
			case <-w.Ready():
				w.Close()
				continue
			case <-ctx.Done():
				if c.r.Context().Err() != nil {
					p = s.problemOf(context.Canceled, false)
				} else if gate.Isolated(ctx) {
					p = gate.ErrIsolated
				}
			case <-s.stopping:
				p = &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
			case <-s.node.Done():
				p = s.nodeStopped()
			}
		}
		w.Close()
		c.revision = revision
		return changed, p
	}
}

// keyChanged reports whether the key differs from its state at revision since, or may differ because that
// revision is compacted. It also returns the current revision.
func (s *Server) keyChanged(key string, since uint64) (changed bool, revision uint64, _ *trivetpb.Problem) {
	data := s.node.Store()
	it, there, revision := data.Get([]byte(key))
	switch {
	case there:
		return it.ModRevision > since, revision, nil
	case since == 0: // no key exists at revision 0
		return false, revision, nil
	}
	then, err := data.View(since)
	var p *trivetpb.Problem
	switch {
	case errors.As(err, &p) && p.Code == trivetpb.Code_COMPACTED:
		return true, revision, nil // the key may have existed then, so report a change; the client resumes from a newer revision
	case err != nil:
		return false, revision, s.problemOf(err, false)
	}
	defer then.Close()
	_, was := then.Get([]byte(key))
	return was, revision, nil
}
