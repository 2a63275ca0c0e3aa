package client

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"time"
)

// logIdle is how long a log response may be silent beyond its wait. It is short because a member has nothing to
// prepare, and because a busy cluster soon compacts the entries that a stalled reader still needs.
const logIdle = 10 * time.Second

// LogSave writes applied log entries to w, starting at fromIndex, or at the next new entry if
// fromIndex is 0. Together with an earlier snapshot from SnapshotSave, they allow point-in-time
// recovery, as in trivet backup. The format is described in internal/logstream; it starts with a
// header even if there are no entries. On a secured cluster, LogSave requires an admin token.
//
// LogSave returns once it has written all entries acknowledged before the call, when wait (at most
// one minute) has elapsed, or after about 16 MiB. To continue, call it with the index after the
// last entry.
//
// It returns [ErrCompacted] if no responding member still has the entry, and [ErrFutureRevision] if
// fromIndex is more than one past the end of the log. After an error, the output may end with a partial
// entry; the preceding entries are valid. If the member hangs during its response, LogSave returns
// [ErrUnavailable] within seconds, and the next call uses another member.
func (c *Client) LogSave(ctx context.Context, fromIndex uint64, wait time.Duration, w io.Writer) error {
	r := &request{
		op: "read the log", method: http.MethodGet, path: logPath, header: http.Header{"Accept": {octetStream}},
		noTimeout: true, runsCallerCode: true, nodeTimeout: snapshotTimeout, ownLog: true, onFailure: c.warnOfStall,
	}
	if fromIndex != 0 {
		r.query.add("from_index", strconv.FormatUint(fromIndex, 10))
	}
	if wait > 0 {
		r.query.add("wait", wait.String())
	}
	r.attemptFunc = func(ctx context.Context, n *node, timeout time.Duration) *Error {
		s, e := c.openStream(ctx, n, r, timeout, wait+logIdle, octetStream)
		if e != nil {
			return e
		}
		defer s.close()
		return c.copyStream(r, n, s, w, nil)
	}
	return c.do(ctx, r)
}

// copyStream copies the stream to the caller's writer.
func (c *Client) copyStream(r *request, n *node, s *stream, w io.Writer, progress func(int64)) *Error {
	out := &countedWriter{w: w, progress: progress}
	_, err := io.Copy(out, s)
	switch {
	case err == nil:
		return nil
	case out.err != nil:
		return localFailure(r.op, "writing it", out.err)
	}
	e := r.interrupted(n, err)
	// A retry would append to the partial output.
	e.noRetry = out.n > 0
	if e.noRetry && err == errFailover {
		e.Detail = "the member stopped serving, so the output is incomplete: try again"
	}
	return e
}
