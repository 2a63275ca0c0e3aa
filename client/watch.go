package client

import (
	"context"
	"iter"

	"trivet/internal/trivetpb"
)

// WatchFrame is an element of a watch stream. Most callers only need Events.
type WatchFrame struct {
	Kind FrameKind
	// Revision is the revision of a FrameChange, and 0 for a FrameReset. For other kinds, it is the
	// revision up to which the watch is complete.
	Revision uint64
	// Events holds the changes of a FrameChange in order. They all belong to one revision.
	Events []Event
	// Items holds the items of a FrameItems in key order. The caller must not modify the bytes in
	// Items or Events.
	Items []Item
}

// FrameKind is the kind of a WatchFrame.
type FrameKind int

const (
	// FrameChange carries the changes that one revision made to the range.
	FrameChange FrameKind = iota + 1
	// FrameItems carries some of the items that existed when the watch started. See Initial.
	FrameItems
	// FrameSynced marks the end of the initial items, or of the history requested with
	// FromRevision. It is sent once, even if nothing precedes it, and again after each FrameReset.
	// No later change is missed.
	FrameSynced
	// FrameReset invalidates the items yielded so far, which are sent again at a later revision. It occurs if
	// the stream fails during the initial items or, with WithResync, in place of [ErrCompacted].
	FrameReset
	// FrameProgress confirms that there are no further changes up to its revision. With
	// WithProgress, it is sent about every ten seconds while the member has a leader.
	FrameProgress
)

// Event describes a change to a key. Watches on the same client may share an Event, so the caller
// must not modify its bytes. The events of a frame may share memory; clone a value to retain it
// without the rest of the frame.
type Event struct {
	Type EventType
	// Item is the item after a put. For a deletion only its Key and ModRevision are set.
	Item Item
	// Prev is the previous item if WithPrev was given and the key existed, and nil otherwise.
	Prev *Item
	// Expired reports whether the key was deleted because its lease or TTL expired.
	Expired bool
	// Evicted reports whether the key was deleted to make room; see [Evictable].
	Evicted bool
}

// EventType distinguishes puts from deletes.
type EventType int

const (
	EventPut EventType = iota + 1
	EventDelete
)

// String returns "put" or "delete".
func (t EventType) String() string {
	switch t {
	case EventPut:
		return "put"
	case EventDelete:
		return "delete"
	}
	return "no event"
}

// Watch returns an iterator over the changes to a key range. It yields each revision exactly once and in order,
// by default starting with the next change. It runs until ctx is done, the caller stops iterating or an error
// occurs. If its member stops, is partitioned or is silent for 25 seconds, the watch resumes on another member.
//
//	for frame, err := range c.Watch(ctx, client.Prefix("carts/")) {
//		if err != nil {
//			return err
//		}
//		for _, event := range frame.Events {
//			…
//		}
//	}
//
// An error ends the iteration. [ErrCompacted] means that the next revision is no longer available, because the
// watch fell too far behind or the cluster was recovered or restored; restart with [Initial], or use
// [WithResync]. [ErrTooLarge] means that a frame exceeds Config.MaxResponseBytes. Other errors include the
// context's error, ErrClosed, rejections of the request and repeated malformed frames. If the cluster is
// unreachable, the watch retries until ctx is done.
//
// Iterating again starts a new watch, but the iterator is not safe for concurrent use. While the caller
// processes a frame, later changes stay in the cluster: a watch buffers one frame and 16 KiB, plus 128 KiB over
// HTTP/2.
//
// A client's first watch has its own connection. Further watches share HTTP/2 connections, up to 4,096 on each.
// Watches with the same range and WithPrev setting share a stream that is decoded once, so duplicates are
// cheap. A shared stream buffers up to a megabyte for slow watches; one that falls further behind moves to its
// own stream.
func (c *Client) Watch(ctx context.Context, keys KeyRange, opts ...WatchOption) iter.Seq2[WatchFrame, error] {
	var p params
	for _, o := range opts {
		o.toWatch(&p)
	}
	return func(yield func(WatchFrame, error) bool) {
		w := &watch{c: c, op: "watch " + keys.String(), keys: keys, params: p}
		if err := w.run(ctx, func(f WatchFrame) bool { return yield(f, nil) }); err != nil {
			yield(WatchFrame{}, err)
		}
	}
}

func (p *params) checkWatch(op string) *Error {
	switch {
	case p.hasFrom && p.from == 0:
		return refusal(op, trivetpb.Code_BAD_REQUEST, "FromRevision requires a revision of at least 1")
	case p.hasFrom && p.initial:
		return refusal(op, trivetpb.Code_BAD_REQUEST, "FromRevision and Initial are mutually exclusive")
	}
	return nil
}
