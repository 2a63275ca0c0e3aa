package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"trivet/internal/access"
	"trivet/internal/logstream"
	"trivet/raftnode"
	"trivet/trivetpb"
)

const (
	// maxLogs is how many callers a node sends its log to at the same time.
	maxLogs = 4
	// maxLogBytes is the size from which on an answer has no more entries.
	maxLogBytes = 16 << 20
	// logRest is how long entries gather before they are read. Each time costs about as much as a put, and they are
	// still in memory then.
	logRest = 100 * time.Millisecond
)

// logNode is what a node needs to serve its log. It is not part of Node, so that the nodes of other programs stay
// Nodes.
type logNode interface {
	ReadLog(index uint64, visit func(raftnode.LogEntry) bool) (next uint64, err error)
	AwaitApplied(ctx context.Context, index uint64) error
	PaceLog(w io.Writer) io.Writer
}

var _ logNode = (*raftnode.Node)(nil)

// getLog serves GET /v1/log: the entries of the log that are applied, from an index on, as package logstream writes
// them. A backup that has them, and a snapshot from before, has every state in between.
//
// An answer ends once it has everything that was acknowledged before the request, or with ?wait= when that time is
// over; and always after maxLogBytes. So the caller goes on with a new request, which proves anew that the node has
// not fallen behind, and that the caller may still read.
//
// The caller sees nothing that it could not have learned from snapshots: entries of Raft's own, such as
// configurations, are sent without their data.
func (s *Server) getLog(c *call) *trivetpb.Problem {
	node, ok := s.node.(logNode)
	if !ok {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "this node does not serve its log"}
	}
	if p := noPrecondition(c.r.Header); p != nil {
		return p
	}
	from, given, p := c.query.uint("from_index", 1, maxNumber)
	if p != nil {
		return p
	}
	wait, _, p := c.query.duration("wait")
	if p == nil && wait > maxTimeout {
		p = badRequest("parameter wait is %v, the most is %v", wait, maxTimeout)
	}
	if p != nil {
		return p
	}
	if !s.logs.take(1) {
		return c.overloaded(refusedLogs, fmt.Sprintf("the node sends its log to %d callers already", maxLogs))
	}
	defer s.logs.release(1)
	if p := c.awaitRead(raftnode.ReadOptions{Consistency: raftnode.Linearizable}); p != nil {
		return p
	}
	data := s.node.Store()
	next := data.Index() + 1
	if !given {
		from = next
	}
	if from > next {
		return &trivetpb.Problem{Code: trivetpb.Code_FUTURE_REVISION, Detail: fmt.Sprintf("the log ends with entry %d", next-1)}
	}
	w := &logWriter{c: c, buf: logstream.AppendHeader(make([]byte, 0, snapshotChunk), logstream.Header{
		Cluster: s.node.ClusterID(), Seed: data.Seed(), First: from,
	})}
	c.header()
	c.set("Content-Type", octetStream)
	err := w.gather(node, &from)
	if err == nil && wait > 0 && c.r.Method != http.MethodHead {
		c.releaseSlot() // it must not take one from short requests
		w.flush()       // the caller learns at once that it is served
		err = w.follow(node, from, wait)
	}
	if err == nil || c.started {
		w.flush()
	}
	switch gone := errors.Is(err, raftnode.ErrLogGone); {
	case c.started && (err == nil || gone):
		return nil // if it is gone, the next request learns that
	case c.started:
		s.cfg.Logger.Error("httpapi: the log could not be read", "error", err)
		panic(http.ErrAbortHandler)
	case gone:
		return &trivetpb.Problem{Code: trivetpb.Code_COMPACTED, Detail: fmt.Sprintf("log entry %d is gone from this node's log: take a snapshot, and go on after its index", from)}
	case err == nil:
		err = w.err
	}
	return s.problemOf(err, false)
}

// logWriter writes entries in chunks, each with its own write deadline.
type logWriter struct {
	c    *call
	buf  []byte
	sent int
	err  error // the first write error, or why the caller may read no more
}

// full reports whether the answer must end.
func (w *logWriter) full() bool { return w.err != nil || w.sent+len(w.buf) >= maxLogBytes }

// gather reads what is applied, from next on, and sends it whenever there is enough for a chunk. The error is
// ReadLog's.
func (w *logWriter) gather(node logNode, next *uint64) (err error) {
	paced := node.PaceLog(w)
	*next, err = node.ReadLog(*next, func(e raftnode.LogEntry) bool {
		entry := logstream.Entry{Index: e.Index, At: e.At, Kind: logstream.Other}
		if e.Command {
			entry.Kind, entry.Data = logstream.Command, e.Data
		}
		w.buf = logstream.AppendEntry(w.buf, entry)
		if w.c.r.Method == http.MethodHead {
			return false
		}
		if len(w.buf) >= snapshotChunk {
			_, _ = paced.Write(nil) // the error is in w.err
		}
		return !w.full()
	})
	return err
}

// follow sends what is applied during wait.
func (w *logWriter) follow(node logNode, next uint64, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(w.c.r.Context(), wait)
	defer cancel()
	defer context.AfterFunc(w.c.srv.life, cancel)()
	for !w.full() && node.AwaitApplied(ctx, next) == nil {
		rest := time.NewTimer(logRest)
		select {
		case <-rest.C:
		case <-ctx.Done():
			rest.Stop()
		}
		if err := w.gather(node, &next); err != nil {
			return err
		}
		w.flush() // if the cluster is lost in the next moment, the caller has it
	}
	return nil
}

// Write sends what was gathered. It has this form for PaceLog, which makes its caller rest between two pieces of work.
func (w *logWriter) Write([]byte) (int, error) {
	w.flush()
	return 0, w.err
}

// flush sends what was gathered, if the caller may still have it.
func (w *logWriter) flush() {
	if w.err != nil {
		return
	}
	if w.err = w.mayRead(); w.err != nil {
		return
	}
	if !w.c.started {
		w.c.writeHead(http.StatusOK)
	}
	w.c.setWriteDeadline(time.Now().Add(w.c.srv.cfg.WriteTimeout))
	w.sent += len(w.buf)
	if w.err = w.c.write(w.buf); w.err == nil {
		w.err = w.c.flush()
	}
	w.buf = w.buf[:0]
}

// mayRead returns an error if the caller's token was revoked meanwhile.
func (w *logWriter) mayRead() error {
	if w.c.caller == nil {
		return nil
	}
	if p := w.c.may((*access.Token).ForAdmin); p != nil {
		return p
	}
	return nil
}
