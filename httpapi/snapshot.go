package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

const (
	// maxSnapshots is how many snapshots a member sends at the same time. Each of them keeps an old state of
	// the store in memory.
	maxSnapshots = 2
	// snapshotChunk is the size of one write. The caller must accept each chunk within
	// WriteTimeout, but the whole snapshot may take any time.
	snapshotChunk = 256 << 10
)

// getSnapshot serves GET /v1/snapshot: the whole state, including every write that was acknowledged before the
// request.
//
// If it fails midway, it cuts the connection, so that the caller sees that the response is incomplete. The
// missing checksum at the end of the file shows it too.
func (s *Server) getSnapshot(c *call) *trivetpb.Problem {
	if p := request.NoPrecondition(c.r.Header); p != nil {
		return p
	}
	if !s.snapshots.Take(c.name(), 1) {
		return c.overloaded(refusedSnapshots, fmt.Sprintf("the member is already sending %d snapshots", maxSnapshots))
	}
	defer s.snapshots.Release(c.name(), 1)
	v, p := c.view(raftnode.ReadOptions{Consistency: raftnode.Linearizable}, 0)
	if p != nil {
		return p
	}
	defer v.Close()
	c.header()
	c.set("Content-Type", media.OctetStream)
	c.set("Content-Disposition", fmt.Sprintf(`attachment; filename="trivet-%s-%d.snapshot"`, fileName(s.node.ClusterID()), v.Revision()))
	c.writeHead(http.StatusOK)
	if c.r.Method == http.MethodHead {
		return nil
	}
	// Flush the headers immediately. Clients treat a silent member as hung, and a busy one may need seconds to
	// fill the first chunk with compressible values.
	c.setWriteDeadline(time.Now().Add(s.cfg.WriteTimeout))
	w := &chunkWriter{c: c, buf: make([]byte, 0, snapshotChunk), err: c.flush()}
	err := v.WriteSnapshot(snapshotPacer{view: v, paced: s.node.Pace(w), direct: w, maxPinnedBytes: s.node.Stats().MemoryLimit / 64})
	if err == nil {
		err = w.flush()
	}
	switch {
	case err == nil:
		return nil
	case w.err == nil:
		s.cfg.Logger.Error("httpapi: a snapshot could not be written", "error", err)
	}
	// net/http closes the connection after this panic. Deferred calls still run.
	panic(http.ErrAbortHandler)
}

// snapshotPacer stops throttling a snapshot well before its view pins enough memory to be evicted.
type snapshotPacer struct {
	view           *store.View
	paced, direct  io.Writer
	maxPinnedBytes uint64 // 0 for no limit
}

func (p snapshotPacer) Write(b []byte) (int, error) {
	if p.maxPinnedBytes > 0 && p.view.PinnedBytes() > p.maxPinnedBytes {
		return p.direct.Write(b)
	}
	return p.paced.Write(b)
}

// fileName replaces the characters that are not safe in file names on every system with underscores.
func fileName(name string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '-', r == '_', r == '.':
			return r
		}
		return '_'
	}, name)
}

// chunkWriter writes a response in chunks, each with its own write deadline.
type chunkWriter struct {
	c   *call
	buf []byte
	// err is the first write error.
	err error
}

func (w *chunkWriter) Write(p []byte) (int, error) {
	written := 0
	for len(p) > 0 {
		n := min(len(p), cap(w.buf)-len(w.buf))
		w.buf = append(w.buf, p[:n]...)
		p = p[n:]
		written += n
		if len(w.buf) == cap(w.buf) {
			if err := w.flush(); err != nil {
				return written, err
			}
		}
	}
	return written, nil
}

func (w *chunkWriter) flush() error {
	if w.err != nil {
		return w.err
	}
	w.c.setWriteDeadline(time.Now().Add(w.c.srv.cfg.WriteTimeout))
	w.err = w.c.write(w.buf)
	w.buf = w.buf[:0]
	return w.err
}
