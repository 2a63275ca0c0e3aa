package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/logstream"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

const (
	// maxLogs is the maximum number of concurrent log requests per member.
	maxLogs = 4
	// maxLogBytes is the size at which a response ends.
	maxLogBytes = 16 << 20
	// logBatchDelay is how long entries accumulate between two reads. Each read costs about as much as a put,
	// and entries this recent are still in memory.
	logBatchDelay = 100 * time.Millisecond
)

// getLog serves GET /v1/log: the applied log entries from an index on, in the logstream format. Together with
// an earlier snapshot, they determine every state in between.
//
// A response ends once it includes every write acknowledged before the request or, with ?wait=, when that time
// has elapsed; it ends earlier if, for example, it reaches maxLogBytes or the member shuts down. Each new
// request confirms that the member is up to date and that the client is still authorized.
//
// Internal Raft entries, such as configuration changes, are sent without their data.
func (s *Server) getLog(c *call) *trivetpb.Problem {
	if p := request.NoPrecondition(c.r.Header); p != nil {
		return p
	}
	from, given, p := c.query.Uint("from_index", 1, request.MaxNumber)
	if p != nil {
		return p
	}
	wait, _, p := c.query.Duration("wait")
	if p == nil && wait > request.MaxTimeout {
		p = request.Invalid("parameter wait is %v, but the maximum is %v", wait, request.MaxTimeout)
	}
	if p != nil {
		return p
	}
	if !s.logs.Take(c.name(), 1) {
		return c.overloaded(refusedLogs, fmt.Sprintf("the member is already sending its log to %d clients", maxLogs))
	}
	defer s.logs.Release(c.name(), 1)
	if p := c.awaitRead(raftnode.ReadOptions{Consistency: raftnode.Linearizable}); p != nil {
		return p
	}
	data := s.node.Store()
	next := data.Index() + 1
	if !given {
		from = next
	}
	if from > next {
		return &trivetpb.Problem{Code: trivetpb.Code_FUTURE_REVISION, Detail: fmt.Sprintf("the log ends at entry %d", next-1)}
	}
	w := &logWriter{c: c, buf: logstream.AppendHeader(make([]byte, 0, snapshotChunk), logstream.Header{
		Cluster: s.node.ClusterID(), Seed: data.Seed(), First: from,
	})}
	c.header()
	c.set("Content-Type", media.OctetStream)
	err := w.gather(s.node, &from)
	if err == nil && wait > 0 && c.r.Method != http.MethodHead {
		c.releaseSlot() // a long poll must not hold a slot that short requests need
		w.flush()       // send the headers immediately
		err = w.follow(s.node, from, wait)
	}
	if err == nil || c.started {
		w.flush()
	}
	switch gone := errors.Is(err, raftnode.ErrLogGone); {
	case c.started && (err == nil || gone):
		return nil // the next request reports a compaction
	case c.started:
		s.cfg.Logger.Error("httpapi: the log could not be read", "error", err)
		panic(http.ErrAbortHandler)
	case gone:
		return &trivetpb.Problem{Code: trivetpb.Code_COMPACTED, Detail: fmt.Sprintf("log entry %d has been compacted on this member: take a snapshot and continue after its index", from)}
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
	err  error // the first write error, or an authorization failure
}

// full reports whether the response must end.
func (w *logWriter) full() bool { return w.err != nil || w.sent+len(w.buf) >= maxLogBytes }

// gather buffers the applied entries from *next on until the response is full, advances *next, and sends each
// full chunk. It returns ReadLog's error.
func (w *logWriter) gather(node Node, next *uint64) (err error) {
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

// follow sends entries from index next on as they are applied, for at most the duration wait.
func (w *logWriter) follow(node Node, next uint64, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(w.c.r.Context(), wait)
	defer cancel()
	defer context.AfterFunc(w.c.srv.life, cancel)()
	ctx, stop := w.c.untilIsolated(ctx)
	defer stop()
	for !w.full() && node.AwaitApplied(ctx, next) == nil {
		rest := time.NewTimer(logBatchDelay)
		select {
		case <-rest.C:
		case <-ctx.Done():
			rest.Stop()
		}
		if err := w.gather(node, &next); err != nil {
			return err
		}
		w.flush() // so that the client has the entries even if the cluster fails now
	}
	return nil
}

// Write flushes the buffer. It implements io.Writer so that PaceLog can throttle between chunks.
func (w *logWriter) Write([]byte) (int, error) {
	w.flush()
	return 0, w.err
}

// flush sends the buffer if the client is still authorized.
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
