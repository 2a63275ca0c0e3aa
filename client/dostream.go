package client

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"

	"trivet/client/internal/h1"
)

const (
	ndjsonType = "application/x-ndjson"
	// linesIdle is how long a member that passes its health checks may be silent in DoStream.
	linesIdle = time.Minute
)

// DoStream sends a GET request for newline-delimited JSON, with the client's failover and retries, and calls read
// once with the response. path and query are as in [JSONRequest]. It returns an error from read unchanged.
//
// If the response is cut off, or its member hangs, the body fails within seconds. If read then returns an error,
// DoStream returns [ErrUnavailable] instead, and the next call prefers another member. Neither a slow read nor a
// healthy member that needs up to a minute to continue ends the response.
//
// Like [Client.DoJSON], DoStream is for tools that pass documents through.
func (c *Client) DoStream(ctx context.Context, path string, query url.Values, read func(header http.Header, body io.Reader) error) error {
	r := &request{
		method: http.MethodGet, path: path, header: http.Header{"Accept": {ndjsonType}},
		noTimeout: true, runsCallerCode: true, fullTimeout: true, nodeTimeout: probeTimeout, grace: linesIdle, onFailure: c.warnOfStall,
	}
	if len(query) > 0 {
		r.query = queryOf{query.Encode()}
	}
	var readErr error
	r.attemptFunc = func(ctx context.Context, n *node, timeout time.Duration) *Error {
		// A member may count the lines before it responds, so the wait for the headers is guarded too.
		if e := c.awaitMember(ctx, n, r, timeout); e != nil {
			return e
		}
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		r.tracker = new(h1.SendTracker)
		opening := c.guardExchange(n, r)
		opening.abort = cancel
		opening.wait(stallAfter, c.cfg.Timeout+linesIdle)
		s, e := c.openStream(ctx, n, r, c.cfg.Timeout, linesIdle, ndjsonType)
		opening.done()
		if e != nil {
			return e
		}
		defer s.close()
		if readErr = read(s.header, s); readErr != nil && s.err != nil {
			e = r.interrupted(n, s.err)
			e.noRetry, readErr = true, nil
		}
		return e
	}
	if err := c.do(ctx, r); err != nil {
		return err
	}
	return readErr
}
