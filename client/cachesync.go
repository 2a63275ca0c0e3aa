package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"trivet/client/internal/failover"
	"trivet/internal/trivetpb"
)

// Cache freshness
//
// The cache learns of changes in two ways. A watch (follow) delivers them promptly, but proves nothing about
// freshness: a silent watch may be idle, partitioned or stuck, and a progress frame does not say when it was
// sent.
//
// So the cache also polls (keepFresh) for the changes since its revision, using GET /v1/watch with
// follow=false. As with a linearizable read, the member responds with all changes up to a revision that
// includes every write acknowledged before the request arrived. If the request was sent at local time t, the
// updated state therefore includes every write acknowledged before t. It is confirmed as of t, and its age is
// the time since t. A slow response is still correct; it only yields an older confirmation.
//
// The two sources may overlap arbitrarily. Each is a gapless, ordered sequence of changes that starts at a
// revision the state already has, so the cache skips changes up to its own revision and applies the rest as
// they arrive.
//
// The initial load comes from the watch (Initial), which is also linearizable. It is confirmed as of the start
// of the watch.

// follow updates the state from a watch, which it restarts after a failure. It sends the result of the initial
// load to synced. It returns when the cache is closed, the initial load fails, or the cluster rejects a token
// that cannot change.
func (k *Cache) follow(synced chan<- error) {
	var items []*Item
	collecting := true
	began := k.c.now()
	var w *watch
	visit := func(f WatchFrame) bool {
		switch f.Kind {
		case FrameReset:
			items, collecting, began = nil, true, k.c.now()
		case FrameItems:
			for i := range f.Items {
				items = append(items, keptItem(&f.Items[i]))
			}
		case FrameSynced, FrameProgress:
			if !collecting {
				k.apply(w.timeline, nil, f.Revision, 0)
				break
			}
			k.replace(&cacheState{indexOf(items), w.timeline, f.Revision, began})
			items, collecting = nil, false
			if synced != nil {
				synced <- nil
				synced = nil
			}
		case FrameChange:
			k.apply(w.timeline, []WatchFrame{f}, f.Revision, 0)
		}
		return true
	}
	for round := 0; ; round++ {
		w = &watch{c: k.c, op: "cache " + k.keys.String(), keys: k.keys}
		w.progress, w.resync = true, true
		if s := k.state.Load(); s != nil {
			items, collecting = nil, false
			w.from, w.hasFrom, w.timeline = s.revision+1, true, s.timeline
		} else {
			items, collecting, began = nil, true, k.c.now()
			w.initial = true
		}
		w.onFailure = func(e *Error) {
			if synced != nil { // record the failure, to report it if the initial load times out
				k.failed(e)
			}
		}
		sentToken := k.c.credentials.present.Load()
		err := w.run(k.ctx, visit)
		if k.ctx.Err() != nil {
			return
		}
		if synced != nil {
			synced <- err
			return
		}
		// The cause, such as an oversized frame, may be fixed later. Until then the cache relies on polling,
		// and reads fail if that fails too.
		k.c.cfg.Logger.Debug("trivet: cache watch failed", "keys", k.keys.String(), "error", err)
		if errors.Is(err, ErrDenied) {
			if !k.awaitToken(sentToken, err) {
				return
			}
			continue
		}
		k.failed(err)
		if !k.c.retryPause(k.ctx, round, 0) {
			return
		}
	}
}

// keepFresh polls the cluster for changes, on demand and periodically while the cache is being read.
func (k *Cache) keepFresh() {
	every := max(k.maxAge/3, minMaxAge/3)
	tick := time.NewTimer(every)
	defer tick.Stop()
	for round := 0; ; {
		select {
		case <-k.ctx.Done():
			return
		case <-tick.C:
			tick.Reset(every)
			if !k.used.Load() {
				continue
			}
		case <-k.refreshNow:
			tick.Reset(every)
		}
		s := k.state.Load()
		if s == nil || s.timeline != k.c.timeline() {
			continue // the range is being reloaded, or the cache is closing
		}
		k.used.Store(false)
		sentToken := k.c.credentials.present.Load()
		tl, frames, revision, sent, err := k.c.changesSince(k.ctx, k.keys, s.revision, k.maxAge)
		switch {
		case errors.Is(err, ErrCompacted):
			err = k.reload(s.timeline)
		case err == nil && tl == s.timeline: // revisions of another timeline are not comparable
			k.apply(tl, frames, revision, sent)
		}
		if err == nil {
			round = 0
			continue
		}
		if k.ctx.Err() != nil {
			return
		}
		if errors.Is(err, ErrDenied) {
			if !k.awaitToken(sentToken, err) {
				return
			}
			continue
		}
		k.failed(err)
		if !k.c.retryPause(k.ctx, round, 0) {
			return
		}
		round++
	}
}

// reload lists the range again, because the changes since the state's revision have been compacted.
// That happens even with a healthy watch: in a quiet range, the revision advances only with
// progress frames, and a busy cluster can outrun its history between two of them.
func (k *Cache) reload(tl *timeline) error {
	s := &cacheState{timeline: tl, confirmed: k.c.now()}
	var items []*Item
	for it, err := range k.c.List(k.ctx, k.keys, RevisionTo(&s.revision)) {
		if err != nil {
			return err
		}
		items = append(items, keptItem(&it))
	}
	s.items = indexOf(items)
	k.mu.Lock()
	defer k.mu.Unlock()
	if old := k.state.Load(); old != nil && old.timeline == tl && k.c.timeline() == tl {
		if old.revision > s.revision { // the watch has advanced beyond the listed revision
			s.items, s.revision = old.items, old.revision
		}
		s.confirmed = max(s.confirmed, old.confirmed)
		k.state.Store(s)
	}
	k.notify(nil)
	return nil
}

// awaitToken waits for the rejected token to be replaced. Meanwhile, reads that need a refresh fail with the
// rejection. It returns false if the token cannot change or the cache is closed.
func (k *Cache) awaitToken(sentToken *credential, refusal error) bool {
	k.mu.Lock()
	k.denied = refusal
	k.notify(refusal)
	k.mu.Unlock()
	if !k.c.credentials.awaitOther(k.ctx, sentToken) {
		return false
	}
	k.mu.Lock()
	k.denied = nil
	k.mu.Unlock()
	return true
}

// replace installs s if it is newer than the current state or belongs to another timeline.
func (k *Cache) replace(s *cacheState) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if old := k.state.Load(); old == nil || s.timeline != old.timeline || s.revision > old.revision {
		if old != nil && s.timeline == old.timeline {
			// A confirmation of the older state also holds for the newer one.
			s.confirmed = max(s.confirmed, old.confirmed)
		}
		k.state.Store(s)
	}
	k.notify(nil)
}

// apply advances the state to revision. The frames must include every change since a revision that the state
// already has. confirmed is the new confirmation time, or 0 for none. apply does nothing if the state belongs
// to another timeline.
func (k *Cache) apply(tl *timeline, frames []WatchFrame, revision uint64, confirmed time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.state.Load()
	if old == nil || old.timeline != tl {
		return
	}
	next := *old
	for _, f := range frames {
		if f.Revision <= old.revision {
			continue
		}
		for i := range f.Events {
			if e := &f.Events[i]; e.Type == EventPut {
				next.items = next.items.with(keptItem(&e.Item))
			} else {
				next.items = next.items.without(e.Item.Key)
			}
		}
	}
	next.revision = max(old.revision, revision)
	next.confirmed = max(old.confirmed, confirmed)
	k.state.Store(&next)
	k.notify(nil)
}

// keptItem deep-copies an item. A frame's memory is shared with other watches, and retaining one item would
// retain the whole frame.
func keptItem(it *Item) *Item {
	kept := *it
	kept.Key, kept.Value = strings.Clone(it.Key), slices.Clone(it.Value)
	return &kept
}

// failed records why the state could not be updated.
func (k *Cache) failed(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.notify(err)
}

// notify records the result of an update attempt and wakes the waiting reads. The caller must hold mu.
func (k *Cache) notify(failure error) {
	k.failure = failure
	close(k.changed)
	k.changed = make(chan struct{})
}

// changesSince fetches the changes to a range after a revision. The frames hold all changes up to the returned
// revision, which includes every write acknowledged before sent.
func (c *Client) changesSince(ctx context.Context, keys KeyRange, after uint64, within time.Duration) (tl *timeline, frames []WatchFrame, revision uint64, sent time.Duration, err error) {
	w := &watch{c: c, op: "catch up with " + keys.String(), keys: keys, next: after + 1}
	r := w.request()
	r.query.add("follow", "false")
	// Fail over from a hung member while a response would still be fresh enough.
	r.nodeTimeout = min(max(within/2, failover.MinStall), readTimeout)
	var asked time.Duration
	r.onConn = func() bool { // called before the first byte of an attempt is sent
		asked = c.now()
		return true
	}
	r.decode = func(a *response) error {
		frames, revision, sent = nil, 0, asked
		if a.mediaType != protobufType {
			return errors.New("expected a stream of watch frames")
		}
		w := &watch{keys: keys, next: after + 1}
		in := newFrameReader(bytes.NewReader(a.body), int64(len(a.body)))
		defer in.free()
		for {
			wire, err := in.next()
			if err == io.EOF {
				break
			}
			if err != nil {
				return fmt.Errorf("invalid frame: %w", err)
			}
			if wire.kind == trivetpb.WatchFrame_ERROR {
				return errors.New("stream ended with " + strconv.Quote(wire.problem.Code.Info().Name))
			}
			f, err := w.apply(&wire)
			if err != nil {
				return fmt.Errorf("invalid frame: %w", err)
			}
			switch f.Kind {
			case FrameChange:
				frames = append(frames, f)
			case FrameSynced:
				revision = f.Revision
			}
		}
		if revision == 0 {
			return errors.New("stream has no synced frame")
		}
		return nil
	}
	err = c.do(ctx, r)
	return r.timeline, frames, revision, sent, err
}
