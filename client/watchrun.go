package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"trivet/client/internal/failover"
	"trivet/trivetpb"
)

const (
	// watchIdle is how long a node may be silent: it sends something at least every ten seconds.
	watchIdle = 25 * time.Second
	// stableAfter is how long a stream must have lasted to count as one that worked. A node that
	// always breaks off at once is thus not asked again without a pause.
	stableAfter = time.Second
	// maxMalformed is how many streams in a row may end in a malformed frame, with no progress in
	// between, before the watch fails. One frame may have been damaged on its way; that many mean
	// that the sender is not a node.
	maxMalformed = 5
)

// errOtherTimeline ends a watch because the cluster was recovered.
var errOtherTimeline = errors.New("the cluster was recovered and its revision history has changed")

// watch is a Watch in progress. Between two connections its whole state is how far it has come.
type watch struct {
	c    *Client
	op   string
	keys KeyRange
	params

	// next is the revision to continue with, and 0 before it is known. timeline is that of next,
	// and nil before any node has answered.
	next     uint64
	timeline *timeline
	// synced: FrameSynced was yielded. With initial, a connection that ends before that leaves
	// nothing to continue from: the items begin again.
	synced bool
	// begun: some of the initial items were yielded.
	begun bool
	// malformed counts the streams that ended in a malformed frame since next last grew.
	malformed int
	// timeouts counts the attempts that timed out since a stream was open. rival races them, or is nil.
	timeouts int
	rival    *opening

	// group is the client's watches of the same keys; nil for the watch of a feed. fellBehind: the
	// watch was too slow for the group's feed.
	group      *watchGroup
	fellBehind bool
	// beforeRead is called before a read that may have to wait; only a feed sets it. onFailure, if
	// set, is called for each failed attempt.
	beforeRead func(ctx context.Context)
	onFailure  func(*Error)
}

// ending is how following one node ended.
type ending int

const (
	// brokeOff: with an error.
	brokeOff ending = iota
	// notOpened: with an error, before the node sent a stream.
	notOpened
	// stopped: the caller broke off.
	stopped
	// joinFeed: the watch can continue with the group's feed.
	joinFeed
)

// run follows the changes, on one node after the other. visit returns false to stop the watch; the
// error is nil then.
func (w *watch) run(ctx context.Context, visit func(WatchFrame) bool) error {
	if e := firstOf(w.keys.check(w.op, false), w.checkWatch(w.op)); e != nil {
		return e
	}
	w.next = w.from
	if w.beforeRead == nil {
		w.group = w.c.watchGroups.enter(w)
		defer w.c.watchGroups.leave(w.group)
	}
	defer w.dropRival()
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
				// Whatever the error says, the real reason is this: the cluster was recovered, and
				// a revision from before means another change now, or none yet.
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
				// From here on it is like a watch that began with Initial.
				w.initial, w.synced, w.begun, w.next, w.timeline = true, false, false, 0, nil
				if !visit(WatchFrame{Kind: FrameReset}) {
					return nil
				}
				// Pause before the next attempt: a snapshot may be restored again and again, or the
				// items may be compacted each time before all were sent.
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
			// Like a read, a watch that is starting waits longer in each round, in case all members are slow. One that
			// resumes keeps short timeouts, and has a rival instead.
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

// request asks for everything from next on.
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

// follow reads the frames of one node and gives them to visit. There is an error only with
// brokeOff and notOpened.
//
// Close waits for connecting and reading, both of which end with the client, but not for visit,
// which may be what calls Close.
func (w *watch) follow(ctx context.Context, o *opening, visit func(WatchFrame) bool) (e *Error, how ending) {
	defer o.close()
	if o.e != nil {
		return o.e, notOpened
	}
	n, r, s := o.n, o.r, o.s
	defer w.c.members.Monitor(n, &failover.Wait{Member: s.header.Get("Trivet-Node"), Every: maxCheckPause, Move: func() { s.abort(errElsewhere) }})()
	if w.timeline == nil {
		w.timeline = s.timeline
	} else if w.timeline != s.timeline {
		return r.brokenOff(n, errOtherTimeline), brokeOff
	}
	if w.next == 0 && !w.initial {
		// From here on no change is missed, even if another node continues.
		now, err := strconv.ParseUint(s.header.Get("Trivet-Revision"), 10, 64)
		if err != nil {
			return w.badFrame(r, n, s, errors.New("the header Trivet-Revision is missing or malformed")), brokeOff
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
				return r.noAnswer(n, true, cerr), brokeOff
			}
		}
		var senseless *frameError
		switch {
		case errors.Is(err, errFrameTooLong):
			e := r.newError(true)
			e.Code, e.Detail, e.Node = trivetpb.Code_TOO_LARGE.Info().Name, "a frame is larger than MaxResponseBytes", n.URL
			e.Limit = uint64(in.limit)
			return e, brokeOff
		case errors.As(err, &senseless):
			return w.badFrame(r, n, s, senseless.err), brokeOff
		case err != nil:
			if ctx.Err() != nil {
				err = ctx.Err()
			}
			return r.brokenOff(n, err), brokeOff
		case f.kind == wireError:
			e := r.errorOfProblem(f.problem, nodeName(n, s.header))
			w.c.noteRefusal(r, e)
			return e, brokeOff
		}
		if f.leaderless() {
			w.c.members.Doubt(n)
		}
		before := w.next
		frame, err := w.apply(&f)
		if err != nil {
			return w.badFrame(r, n, s, err), brokeOff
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

// badFrame is the error for a stream that ended in a malformed frame. It is retryable until there
// were maxMalformed of them.
func (w *watch) badFrame(r *request, n *node, s *stream, err error) *Error {
	a := &answer{status: http.StatusOK, header: s.header, mediaType: protobufType}
	e := r.badResponse(n, a, fmt.Errorf("invalid frame: %w", err))
	w.malformed++
	e.Retryable = w.malformed < maxMalformed
	return e
}

// apply applies a frame to the watch, and returns the frame to yield; one without a kind if there
// is none.
func (w *watch) apply(in *wireFrame) (f WatchFrame, err error) {
	out := WatchFrame{Revision: in.revision}
	switch in.kind {
	case wireItems:
		if !w.initial || w.synced {
			return f, errors.New("received initial items that were not requested")
		}
		w.begun = true
		out.Kind, out.Items = FrameItems, in.items
		return out, nil
	case wireSynced:
		first := !w.synced
		w.synced, out.Revision = true, w.advance(in.revision)
		switch {
		case first:
			out.Kind = FrameSynced
		case w.progress:
			out.Kind = FrameProgress
		}
		return out, nil
	case wireProgress:
		if w.initial && !w.synced {
			return f, nil
		}
		out.Revision = w.advance(in.revision)
		if w.progress && !in.leaderless() {
			out.Kind = FrameProgress
		}
		return out, nil
	case wireChange:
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
	return f, nil // a kind of a newer server
}

// advance records that there was no other change up to a revision, and returns the revision up to
// which everything was yielded. That may be a later one: a feed can be behind a watch that began on
// another stream.
func (w *watch) advance(revision uint64) uint64 {
	w.next = max(w.next, revision+1)
	return w.next - 1
}
