package httpapi

import (
	"context"
	"errors"
	"time"

	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/gate"
	"trivet/raftnode"
	"trivet/trivetpb"
)

// awaitKey waits until the key is not what it was at the revision since: it was written, made or deleted after that. A key
// that is made and deleted again while nobody asks is as it was. For GET with wait_revision, by which a shell waits for a
// change without a stream.
//
// It returns false once the caller's timeout is over. What is known of the key by then is from the revision c.revision.
func awaitKey(c *call, key string, since uint64, o raftnode.ReadOptions) (changed bool, _ *trivetpb.Problem) {
	s, data := c.srv, c.srv.node.Store()
	if o.Consistency != raftnode.Stale {
		o.MinRevision = max(o.MinRevision, since) // this node may be behind the one that told it
	}
	if p := c.awaitKeyRead(o, key); p != nil {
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
	defer func() { c.setWriteDeadline(time.Now().Add(s.cfg.WriteTimeout)) }() // the one that was set does not allow for the wait

	watched := &trivetpb.KeyRange{Start: []byte(key), End: append([]byte(key), 0)}
	ctx := c.begin()
	if o.Consistency != raftnode.Stale {
		var stop context.CancelFunc
		ctx, stop = s.gate.UntilIsolated(ctx, request.DefaultTimeout) // the request's timeout is its wait
		defer stop()
	}
	for {
		// The watcher comes first, so that no change is missed between the two.
		w, err := data.Watch(watched, 0)
		if err != nil {
			return false, s.problemOf(err, false)
		}
		changed, revision, p := c.srv.keyChanged(key, since)
		if p == nil && !changed {
			if frame, err := w.Next(); frame != nil || err != nil { // something has changed meanwhile
				w.Close()
				continue
			}
			if c.proof.Consistency == raftnode.Linearizable {
				c.proof.Consistency = raftnode.Bounded // it was proven before the wait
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

// keyChanged reports whether the key is another one now than at the revision since, and the revision of now.
func (s *Server) keyChanged(key string, since uint64) (changed bool, revision uint64, _ *trivetpb.Problem) {
	data := s.node.Store()
	it, there, revision := data.Get([]byte(key))
	switch {
	case there:
		return it.ModRevision > since, revision, nil
	case since == 0: // there was nothing then
		return false, revision, nil
	}
	then, err := data.View(since)
	var p *trivetpb.Problem
	switch {
	case errors.As(err, &p) && p.Code == trivetpb.Code_COMPACTED:
		return true, revision, nil // it may have been there, and the caller gets a newer revision to go on from
	case err != nil:
		return false, revision, s.problemOf(err, false)
	}
	defer then.Close()
	_, was := then.Get([]byte(key))
	return was, revision, nil
}
