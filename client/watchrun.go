package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"trivet/client/internal/failover"
	"trivet/internal/trivetpb"
)

const (
	// watchIdle is how long a stream may be silent. A healthy member sends a frame at least every ten seconds.
	watchIdle = 25 * time.Second
	// stableAfter is how long a stream must last to reset the backoff. This avoids a busy loop on a member that
	// drops every stream immediately.
	stableAfter = time.Second
	// maxMalformed is the number of consecutive streams that may end in a malformed frame, without progress,
	// before the watch fails. One such frame may be corruption in transit; this many suggest that the peer is
	// not a member.
	maxMalformed = 5
)

// errOtherTimeline ends a watch because the cluster was recovered.
var errOtherTimeline = errors.New("the cluster was recovered and its revision history has changed")

// watch is a Watch in progress. It outlives its streams, and opens each new one at the position that the
// previous one reached.
type watch struct {
	c    *Client
	op   string
	keys KeyRange
	params

	// next is the revision to resume from, or 0 until it is known. timeline is the timeline of next, or nil
	// until a member has responded.
	next     uint64
	timeline *timeline
	// synced is set once FrameSynced has been yielded, and cleared by a resync. If a stream ends while it is
	// false, the initial items must be sent again.
	synced bool
	// begun is set if any initial items have been yielded since the start or the last FrameReset.
	begun bool
	// malformed counts the streams that have ended in a malformed frame since the watch last made progress.
	malformed int
	// timeouts counts the attempts that have timed out since a stream was last open. hedge is the background
	// attempt with a long timeout (watchopen.go), or nil.
	timeouts int
	hedge    *opening

	// group holds the client's watches of the same range. It is nil for a feed's own watch. fellBehind is set
	// if the watch was too slow for the group's feed.
	group      *watchGroup
	fellBehind bool
	// beforeRead is called before a read that may have to wait; only a feed sets it. onFailure, if
	// set, is called for each failed attempt.
	beforeRead func(ctx context.Context)
	onFailure  func(*Error)
}

// ending is the reason why follow returned.
type ending int

const (
	// streamFailed means that an open stream failed.
	streamFailed ending = iota
	// notOpened means that the stream could not be opened.
	notOpened
	// stopped means that the caller stopped iterating.
	stopped
	// joinFeed means that the watch can switch to its group's feed.
	joinFeed
)

// run follows the changes, failing over between members. It returns nil if visit stops the watch by returning
// false.
func (w *watch) run(ctx context.Context, visit func(WatchFrame) bool) error {
	if e := firstOf(w.keys.check(w.op, false), w.checkWatch(w.op)); e != nil {
		return e
	}
	w.next = w.from
	if w.beforeRead == nil {
		w.group = w.c.watchGroups.enter(w)
		defer w.c.watchGroups.leave(w.group)
	}
	defer w.dropHedge()
	var past attemptLog
rounds:
	for round := 0; ; round++ {
		if ended, err := w.followFeed(ctx, &past, visit); ended {
			return err
		}
		w.c.refresh()
		var asked time.Duration
		otherNodes := false
	nodes:
		for _, n := range w.c.members.Order(failover.ConfirmedRead, false) {
			if ctx.Err() != nil {
				return w.request().contextError(context.Cause(ctx), &past)
			}
			began := time.Now()
			timeout := w.request().timeoutIn(round)
			if w.synced && w.c.members.Shared(n) {
				timeout = w.c.members.Timeout(n, failover.ConfirmedRead, past.attempts, timeout)
			}
			o := w.open(ctx, n, timeout)
			n, r := o.n, o.r
			e, how := w.follow(ctx, o, visit)
			switch how {
			case stopped:
				return nil
			case joinFeed:
				past, round = attemptLog{}, -1
				continue rounds
			}
			if errors.Is(e, ErrClosed) {
				return r.contextError(ErrClosed, &past)
			}
			if w.timeline != nil && w.timeline != w.c.timeline() {
				// The cluster was recovered, so the watch's revision is meaningless now. Report that instead of
				// the original error.
				e = r.newError(true)
				e.Code, e.Node, e.Detail = trivetpb.Code_COMPACTED.Info().Name, n.URL, errOtherTimeline.Error()
			}
			if ctx.Err() == nil {
				w.c.noteFailure(ctx, n, r, e, time.Since(began))
			}
			past.add(r, e)
			if w.onFailure != nil {
				w.onFailure(e)
			}
			if w.resync && errors.Is(e, ErrCompacted) && ctx.Err() == nil {
				// Restart as if with Initial.
				w.initial, w.synced, w.begun, w.next, w.timeline = true, false, false, 0, nil
				if !visit(WatchFrame{Kind: FrameReset}) {
					return nil
				}
				// Back off before restarting: the cluster may be restored again, or the initial items' revision
				// may be compacted each time before they are all sent.
				otherNodes = true
				break nodes
			}
			if r.verdict(e) == final {
				return r.failure(ctx, e, &past)
			}
			w.c.cfg.Logger.Debug("trivet: resuming watch on another member", "next", w.next, "error", e)
			otherNodes = otherNodes || r.verdict(e) == anywhere
			asked = max(asked, e.retryAfter)
			if w.begun && !w.synced {
				w.begun = false
				if !visit(WatchFrame{Kind: FrameReset}) {
					return nil
				}
			}
			// Reset the backoff after a stream that lasted, or a slow attempt to resume. A watch that is still
			// starting keeps its round, so that its timeout grows like a read's, in case all members are slow.
			// A resuming watch keeps short timeouts, and has a hedge (watchopen.go) for that case.
			if time.Since(began) > stableAfter && (how != notOpened || w.synced) {
				past, round, otherNodes, asked = attemptLog{}, -1, true, 0
				break nodes
			}
		}
		if !otherNodes {
			return w.request().failure(ctx, past.last, &past)
		}
		if !w.c.retryPause(ctx, max(round, 0), min(asked, time.Second)) && ctx.Err() == nil {
			// The context would end before the pause does.
			<-ctx.Done()
		}
	}
}

// request returns a request that resumes the watch at next.
func (w *watch) request() *request {
	r := &request{op: w.op, method: http.MethodGet, path: watchPath, header: http.Header{"Accept": {protobufType}}}
	if w.keys.kind == rangeKey {
		r.query.addBytes("key", w.keys.start)
	} else {
		w.keys.addTo(&r.query)
	}
	switch {
	case w.next > 0:
		r.query.add("from_revision", strconv.FormatUint(w.next, 10))
	case w.initial:
		r.query.add("initial", "true")
	}
	if w.prev {
		r.query.add("prev", "true")
	}
	return r
}

// follow reads the frames of one stream and passes them to visit. It returns an error only with streamFailed
// and notOpened.
//
// Close waits for connecting and reading, both of which end with the client, but not for visit, which may be
// what calls Close.
func (w *watch) follow(ctx context.Context, o *opening, visit func(WatchFrame) bool) (e *Error, how ending) {
	defer o.close()
	if o.e != nil {
		return o.e, notOpened
	}
	n, r, s := o.n, o.r, o.s
	// A watch resumes without loss, so it leaves a failing member even while that member still sends frames.
	defer w.c.members.Monitor(n, &failover.Wait{Member: s.header.Get("Trivet-Node"), Every: maxCheckPause, Move: func() { s.abort(errFailover) }})()
	if w.timeline == nil {
		w.timeline = s.timeline
	} else if w.timeline != s.timeline {
		return r.interrupted(n, errOtherTimeline), streamFailed
	}
	if w.next == 0 && !w.initial {
		// Pin the start revision, so that a failover misses no change.
		now, err := strconv.ParseUint(s.header.Get("Trivet-Revision"), 10, 64)
		if err != nil {
			return w.badFrame(r, n, s, errors.New("the header Trivet-Revision is missing or malformed")), streamFailed
		}
		w.next = now + 1
	}
	in := newFrameReader(s, w.c.cfg.MaxResponseBytes)
	defer in.free()
	for {
		var f wireFrame
		var err error
		if in.buffered() {
			f, err = in.next()
		} else {
			if w.beforeRead != nil {
				w.beforeRead(ctx)
			}
			if cerr := w.c.runTracked(func() { f, err = in.next() }); cerr != nil {
				return r.noResponse(n, true, cerr), streamFailed
			}
		}
		var senseless *frameError
		switch {
		case errors.Is(err, errFrameTooLong):
			e := r.newError(true)
			e.Code, e.Detail, e.Node = trivetpb.Code_TOO_LARGE.Info().Name, "a frame is larger than MaxResponseBytes", n.URL
			e.Limit = uint64(in.limit)
			return e, streamFailed
		case errors.As(err, &senseless):
			return w.badFrame(r, n, s, senseless.err), streamFailed
		case err != nil:
			if ctx.Err() != nil {
				err = ctx.Err()
			}
			return r.interrupted(n, err), streamFailed
		case f.kind == trivetpb.WatchFrame_ERROR:
			e := r.errorOfProblem(f.problem, nodeName(n, s.header))
			w.c.allowRetryWithNewToken(r, e)
			return e, streamFailed
		}
		if f.leaderless() {
			w.c.members.Doubt(n)
		}
		before := w.next
		frame, err := w.apply(&f)
		if err != nil {
			return w.badFrame(r, n, s, err), streamFailed
		}
		if w.next > before {
			w.malformed = 0
		}
		s.timeline.noteRevision(frame.Revision)
		if frame.Kind != 0 && !visit(frame) {
			return nil, stopped
		}
		if w.synced && w.group != nil && w.group.feedCovers(w) {
			return nil, joinFeed
		}
	}
}

// badFrame returns the error for a stream that ended in a malformed frame. It is retryable until maxMalformed
// is reached.
func (w *watch) badFrame(r *request, n *node, s *stream, err error) *Error {
	a := &response{status: http.StatusOK, header: s.header, mediaType: protobufType}
	e := r.badResponse(n, a, fmt.Errorf("invalid frame: %w", err))
	w.malformed++
	e.Retryable = w.malformed < maxMalformed
	return e
}

// apply updates the watch's position from a frame, and returns the frame to yield. A zero Kind means that there
// is nothing to yield.
func (w *watch) apply(in *wireFrame) (f WatchFrame, err error) {
	out := WatchFrame{Revision: in.revision}
	switch in.kind {
	case trivetpb.WatchFrame_ITEMS:
		if !w.initial || w.synced {
			return f, errors.New("received initial items that were not requested")
		}
		w.begun = true
		out.Kind, out.Items = FrameItems, in.items
		return out, nil
	case trivetpb.WatchFrame_SYNCED:
		first := !w.synced
		w.synced, out.Revision = true, w.advance(in.revision)
		switch {
		case first:
			out.Kind = FrameSynced
		case w.progress:
			out.Kind = FrameProgress
		}
		return out, nil
	case trivetpb.WatchFrame_PROGRESS:
		if w.initial && !w.synced {
			return f, nil
		}
		out.Revision = w.advance(in.revision)
		if w.progress && !in.leaderless() {
			out.Kind = FrameProgress
		}
		return out, nil
	case trivetpb.WatchFrame_CHANGE:
		switch {
		case w.initial && !w.synced:
			return f, errors.New("received a change before the end of the initial items")
		case in.revision < w.next:
			return f, nil // already yielded
		}
		w.next = in.revision + 1
		out.Kind, out.Events = FrameChange, in.events
		return out, nil
	}
	return f, nil // an unknown kind, from a newer server
}

// advance records that there are no further changes up to revision, and returns the revision up to which the
// watch is complete. That may be higher, because a feed can lag a watch that started on another stream.
func (w *watch) advance(revision uint64) uint64 {
	w.next = max(w.next, revision+1)
	return w.next - 1
}
