package raftnode

import (
	"io"
	"time"
)

// Writing a large snapshot occupies a CPU for seconds, which raises request latency on small
// machines. So while the member is serving requests, a snapshot sleeps paceRest times as long as it
// works.
const (
	paceRest = 3
	// pacePiece is the minimum amount of work between two sleeps.
	pacePiece = 200 * time.Microsecond
	// maxPaceWork caps the time between two sleeps that counts as work, because that time may include waiting
	// for I/O.
	maxPaceWork = 4 * time.Millisecond
	// paceBusy is how long a member counts as busy after it served a request.
	paceBusy = 250 * time.Millisecond
	// maxPaceSleep caps the total time that one snapshot sleeps.
	maxPaceSleep = 2 * time.Minute
)

// pacer is a writer that throttles its caller. It is not safe for concurrent use.
type pacer struct {
	w      io.Writer
	served func() uint64   // advances while the member is busy
	hurry  func() bool     // suspends throttling while true; may be nil
	done   <-chan struct{} // ends throttling when closed

	seen   uint64        // last value of served
	moved  time.Time     // when served last advanced; zero if it has not
	since  time.Time     // start of the work done since the last check
	rested time.Duration // total time slept
}

func newPacer(w io.Writer, served func() uint64, done <-chan struct{}) *pacer {
	return &pacer{w: w, served: served, done: done, seen: served(), since: time.Now()}
}

func (p *pacer) Write(b []byte) (int, error) {
	n, err := p.w.Write(b)
	if err == nil {
		p.throttle()
	}
	return n, err
}

// throttle sleeps after a piece of work if the member is busy.
func (p *pacer) throttle() {
	now := time.Now()
	worked := now.Sub(p.since)
	if worked < pacePiece {
		return
	}
	p.since = now
	if served := p.served(); served != p.seen {
		p.seen, p.moved = served, now
	}
	if p.moved.IsZero() || now.Sub(p.moved) >= paceBusy || p.rested >= maxPaceSleep || (p.hurry != nil && p.hurry()) {
		return
	}
	rest := time.NewTimer(paceRest * min(worked, maxPaceWork))
	select {
	case <-rest.C:
	case <-p.done:
		rest.Stop()
	}
	p.since = time.Now()
	p.rested += p.since.Sub(now)
}

// Pace returns a writer that forwards to w and throttles its caller while the member is serving
// requests. It is meant for writing snapshots.
func (n *Node) Pace(w io.Writer) io.Writer { return newPacer(w, n.served, n.ctx.Done()) }

// PaceLog is like Pace, for a writer that receives a copy of the log.
func (n *Node) PaceLog(w io.Writer) io.Writer { return n.Pace(w) }

// paceOwn is like Pace, for the member's own snapshot. Throttling stops once that snapshot is urgent
// (diskguard.Guard.Urgent).
func (n *Node) paceOwn(w io.Writer) io.Writer {
	p := newPacer(w, n.served, n.ctx.Done())
	p.hurry = n.disk.Urgent
	return p
}

// served returns a counter that advances while the member is busy: the sum of applied entries, local reads, and
// requests served for other members' reads.
func (n *Node) served() uint64 {
	count := n.store.Index() + n.counters.peerReads.Load()
	for i := range n.counters.reads {
		count += n.counters.reads[i].Load()
	}
	return count
}
