package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"mime"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"trivet/client/internal/failover"
	"trivet/client/internal/h1"
	"trivet/internal/tlsconn"
)

// request describes a call independently of the member that it is sent to.
type request struct {
	// op describes the call for errors: `put "carts/7"`.
	op     string
	method string
	// path is percent-encoded.
	path   string
	query  queryOf
	header http.Header
	// traceparent is the Traceparent header from Config.Traceparent, or empty.
	traceparent string
	// contentType is the media type of body. The caller owns body.
	contentType string
	body        []byte
	// upload, if set, is sent instead of body. It is for a body that is too large to hold in memory.
	upload *upload
	// write is set if the request may change state.
	write bool
	// batchSize is the approximate size of a batch's body, and 0 for other requests.
	batchSize int
	// local marks a read that needs no confirmation from the leader. probe sends the request over the
	// connection that is reserved for health checks.
	local, probe bool
	// anyCluster sends the request even to a node that is not admitted (binding.go).
	anyCluster bool
	// fullTimeout disables the adaptive timeout, which is derived from recent latencies. A stream with
	// fullTimeout also gets a connection of its own.
	fullTimeout bool
	exchangeState
	failedAttempts int    // reported as CallInfo.FailedAttempts
	examined       uint64 // reported as CallInfo.Examined
	// identified is set if the request has an idempotency key or session seqs: it is applied at most once, and
	// duplicates get the cached result. idempotent is set if applying it twice is harmless. noOverloadWait
	// disables retries after an "overloaded" error.
	identified, idempotent, noOverloadWait bool
	// ownLog is set if the request reads a member's Raft log. If one member has compacted the entries, another
	// may still serve them.
	ownLog bool
	// bestEffort makes the request fail after one round if no member responds.
	bestEffort bool
	// hasSession is set if the request is identified by a session, so that any other cluster would reject it.
	// wantsSession marks an unbatched write that should use a session. For such a write, kind and key describe
	// it for Resolve, and sessionCall holds its session and seq.
	hasSession, wantsSession bool
	kind                     callKind
	key                      string
	sessionCall              *call
	// sentToken is the API token sent with the last attempt. kept is set if all attempts must use the same token
	// (see keptCredential).
	sentToken *credential
	kept      *keptCredential
	// timeline and revision are set from the successful response.
	timeline *timeline
	revision uint64
	// onConn, if set, is called once the request has a connection, just before the first byte is sent.
	// Returning false prevents the send.
	onConn func() bool
	// onFailure, if set, is called for each failed attempt.
	onFailure func(*Error)
	// nodeTimeout limits an attempt at one member in the first round. Unless longPoll is set, the limit doubles
	// in later rounds. Zero selects the default. See timeoutIn.
	nodeTimeout time.Duration
	// grace is how long the client keeps waiting after the timeout that it sent to the member.
	grace time.Duration
	// longPoll is set if the member responds only when an event occurs, so silence does not indicate a fault.
	// The client still moves to another member after nodeTimeout.
	longPoll bool
	// checkInterval, if nonzero, is the maximum interval between health checks of the member while the response is
	// pending (health.go). It is for requests that are legitimately slow.
	checkInterval time.Duration
	// noTimeout lets the call last as long as its context. If that has no deadline, Config.Timeout limits only
	// the time spent starting or restarting the request.
	noTimeout bool
	// runsCallerCode is set if the request invokes the caller's reader, writer or progress callback.
	runsCallerCode bool
	// addedDeadline is set if the client, not the caller, set the context's deadline. Config.Timeout then
	// applies as it does for noTimeout.
	addedDeadline bool
	// served, if set, points to the time when a member last served the call. Config.Timeout counts from that
	// time. The consecutive requests of one call share it.
	served *time.Time
	// attemptFunc, if set, replaces the default attempt, for example for a batch or a snapshot transfer.
	attemptFunc func(ctx context.Context, n *node, timeout time.Duration) *Error
	// reusesBody is set if decode keeps no reference to the response body, so its buffer can be reused.
	reusesBody bool
	// decode decodes a successful response, at most once per attempt. Its error becomes the detail of a
	// bad_response.
	decode func(*response) error
}

// exchangeState describes a request's current or last exchange.
type exchangeState struct {
	tracker  *h1.SendTracker // tracks whether bytes were sent; nil on the fast path (h1.Conns)
	link     *h1.Link
	watchdog h1.Watchdog
	// sharedConn is the connection of a stream over HTTP/2.
	sharedConn net.Conn
	// responded is when the response began, by Client.now. received is the size of its body.
	responded time.Duration
	received  int
}

func (r *request) latencyKind() failover.Kind {
	switch {
	case r.write:
		return failover.Write
	case r.local:
		return failover.LocalRead
	}
	return failover.ConfirmedRead
}

// usesAdaptiveTimeout reports whether the request is a small, repeatable write or batch, to which a healthy
// member responds at once. Such a request gets a timeout derived from recent latencies.
func (r *request) usesAdaptiveTimeout() bool {
	return (r.write || r.batchSize > 0) && r.repeatable() && r.checkInterval == 0 && r.nodeTimeout <= readTimeout &&
		max(r.batchSize, len(r.body)) <= h1.Chunk && !r.fullTimeout
}

// allowScan lets one member take all of the call's time, as long as it passes its health checks. The time of a scan
// depends on the data, and another attempt would start it again.
func (r *request) allowScan() { r.nodeTimeout, r.checkInterval = maxServerTimeout, maxCheckPause }

// repeatable reports whether the request may be sent again, whether or not it was applied.
func (r *request) repeatable() bool { return !r.write || r.identified || r.idempotent }

// response is a fully read HTTP response. Its header is valid only during decoding.
type response struct {
	timeline *timeline
	status   int
	header   http.Header
	// mediaType is the Content-Type without its parameters.
	mediaType string
	body      []byte
}

var (
	// errSlow ends an attempt because no bytes have moved for too long.
	errSlow = errors.New("timed out waiting for the member")
)

const (
	jsonType    = "application/json"
	octetStream = "application/octet-stream"
	problemType = "application/problem+json"

	// maxServerTimeout is the largest value that members accept for the timeout query parameter.
	maxServerTimeout = 60 * time.Second
)

// attempt sends the request to one member, and reads and decodes the response, or calls r.attemptFunc if it is
// set. timeout applies only to a repeatable request without an upload. Other writes may take as long as ctx
// allows, although an upload fails if it stalls.
func (c *Client) attempt(ctx context.Context, n *node, r *request, timeout time.Duration) *Error {
	left := timeLeft(ctx)
	if ctx.Err() != nil || left <= 0 {
		// Fail here, because a custom Transport might not check the context.
		return r.noResponse(n, true, context.DeadlineExceeded)
	}
	if r.attemptFunc != nil {
		return r.attemptFunc(ctx, n, timeout)
	}
	if e := c.reassignSeq(ctx, r); e != nil {
		return e
	}
	if r.upload == nil && r.repeatable() && timeout < left {
		left = timeout
	}
	e := c.exchange(ctx, n, r, left)
	if a := r.sessionCall; a != nil {
		a.maybeSent = a.maybeSent || e == nil || !e.unsent()
		a.unknown = a.unknown || (e != nil && e.Outcome == Unknown)
		a.unbindSeqIfRejected(e)
	}
	return e
}

// exchange sends the request to one member and decodes the response. It fails if no bytes move for limit plus
// r.grace. An upload has its own stall detection instead.
func (c *Client) exchange(ctx context.Context, n *node, r *request, limit time.Duration) *Error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.exchangeState = exchangeState{tracker: &h1.SendTracker{OnConn: r.onConn}}
	if r.checkInterval > 0 && c.ownTransport != nil && (c.members.Shared(n) || len(c.cfg.Endpoints) <= 1 && !c.members.Direct(n)) {
		c.preconnect(ctx, n)
		limit = min(limit, timeLeft(ctx))
	}
	if r.upload != nil {
		defer r.upload.watch(func() { cancel(errSlow) })()
	} else if limit += r.grace; limit < timeLeft(ctx) {
		r.watchdog = h1.NewWatchdog(limit, func() { cancel(errSlow) })
		defer r.watchdog.Stop()
	}
	if r.checkInterval > 0 {
		defer c.monitor(ctx, n, r, cancel)()
	}
	resp, e := c.send(ctx, n, r, limit-r.grace)
	if e != nil {
		return e
	}
	defer resp.Body.Close()
	resp.Body = r.watchdog.Body(resp.Body)
	return c.receive(r, n, resp)
}

// send sends the request to one member, with a timeout parameter derived from left, and returns as soon as the
// response headers arrive. The body can be read until ctx ends.
func (c *Client) send(ctx context.Context, n *node, r *request, left time.Duration) (*http.Response, *Error) {
	if e := r.refuseOversized(); e != nil {
		return nil, e
	}
	if e := c.admit(ctx, n, r); e != nil {
		return nil, e
	}
	watched, traced, transport := r.tracker, ctx, c.transport
	if watched == nil {
		watched = new(h1.SendTracker)
	}
	if c.ownTransport != nil {
		if traced = watched.Watch(ctx); r.probe {
			transport = c.healthTransport
		}
	} else if r.onConn != nil && !r.onConn() {
		return nil, r.noResponse(n, true, errWithdrawn)
	}
	body := h1.NewBody(r.body)
	body.Watchdog = r.watchdog
	if r.upload != nil {
		if err := r.upload.rewind(); err != nil {
			return nil, localFailure(r.op, "reading the file", err)
		}
		body.Upload = r.upload
	}
	resp, err := transport.RoundTrip(c.httpRequest(traced, n, r, body, left))
	body.Detach()
	if err != nil && watched.TakeRetired() && watched.NothingSent() {
		return c.send(ctx, n, r, left)
	}
	r.link = watched.Link()
	if err == nil && resp == nil {
		err = errors.New("the Transport returned neither a response nor an error")
	}
	if err != nil {
		certain := isDialError(err)
		if c.ownTransport != nil {
			certain = watched.NothingSent()
		}
		// A member that rejects the client's certificate never completes the handshake, so it reads no request.
		certain = certain || tlsconn.AsksForCertificate(err)
		if r.upload != nil {
			var failed error
			var whole bool
			if whole, failed = r.upload.state(); failed != nil {
				return nil, localFailure(r.op, "reading the file", failed)
			}
			// Members discard an incomplete upload.
			certain = certain || !whole
		}
		if cause := context.Cause(ctx); cause == errSlow || cause == errFailover {
			err = cause
		}
		if watched.Refused() {
			if err = errWithdrawn; !certain {
				err = errors.New("connection closed unexpectedly")
			}
		}
		return nil, r.noResponse(n, certain, err)
	}
	c.noteResponder(n, r, resp)
	return resp, nil
}

// timeLeft returns the time until ctx's deadline, or the longest duration if it has none.
func timeLeft(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return math.MaxInt64
	}
	return time.Until(deadline)
}

// httpRequest builds the HTTP request for one member.
func (c *Client) httpRequest(ctx context.Context, n *node, r *request, body *h1.Body, left time.Duration) *http.Request {
	u := *n.Base
	// Set both Path and RawPath: net/url sends RawPath verbatim only if it is a valid encoding of Path.
	u.RawPath = n.Base.EscapedPath() + r.path
	u.Path, _ = url.PathUnescape(u.RawPath)
	u.RawQuery = r.queryWithin(left, nil).String()

	req := &http.Request{
		Method: r.method, URL: &u, Host: u.Host,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{},
	}
	for _, f := range c.headerFor(n, r, nil) {
		req.Header[f.Name] = append(req.Header[f.Name], f.Value)
	}
	if r.upload != nil {
		req.Body, req.ContentLength = body, r.upload.size
	} else if len(r.body) > 0 {
		// GetBody stays nil, so that net/http cannot resend the request by itself.
		req.Body, req.ContentLength = body, int64(len(r.body))
	} else if r.write {
		req.Body = http.NoBody // so that Content-Length: 0 is sent
	}
	return req.WithContext(ctx)
}

// headerFor appends the request's header fields for member n to h, and records the token used in r.sentToken.
func (c *Client) headerFor(n *node, r *request, h []h1.Field) []h1.Field {
	add := func(name, value string) { h = append(h, h1.Field{Name: name, Value: value}) }
	add("User-Agent", "trivet-client-go")
	for name, values := range r.header {
		for _, value := range values {
			add(name, value)
		}
	}
	if r.sessionCall != nil && r.sessionCall.session != nil {
		add("Trivet-Session", r.sessionCall.session.header(r.sessionCall.seq))
	}
	if r.sentToken = c.credentialFor(r); c.sendsToken(r.sentToken, n) {
		add("Authorization", r.sentToken.header)
	}
	if r.contentType != "" {
		add("Content-Type", r.contentType)
	}
	if r.traceparent != "" {
		add("Traceparent", r.traceparent)
	}
	return h
}

// queryWithin appends the request's query parameters to q, including a timeout derived from the remaining time.
func (r *request) queryWithin(left time.Duration, q queryOf) queryOf {
	return append(append(q, r.query...), "timeout="+serverTimeout(left))
}

// serverTimeout returns the timeout to send to the member. It is slightly less than the remaining time, so that
// the member's response arrives before the caller's deadline. Otherwise the outcome of a write would be
// unknown.
func serverTimeout(left time.Duration) string {
	d := min(left-min(left/10, 100*time.Millisecond), maxServerTimeout)
	return strconv.FormatInt(max(d.Milliseconds(), 1), 10) + "ms"
}

// receive reads the whole response, so that the connection can be reused, and decodes it.
func (c *Client) receive(r *request, n *node, resp *http.Response) *Error {
	r.responded = c.now()
	a := &response{status: resp.StatusCode, header: resp.Header}
	a.mediaType = resp.Header.Get("Content-Type")
	if a.mediaType != protobufType {
		a.mediaType, _, _ = mime.ParseMediaType(a.mediaType)
	}
	var e *Error
	if a.timeline, e = c.timelineOf(r, n, resp); e != nil {
		return e
	}
	var buf *bytes.Buffer
	if own, ok := resp.Body.(*h1.Exchange); ok && r.reusesBody {
		buf = own.Buffer(resp.ContentLength)
	} else if r.reusesBody {
		buf = h1.GetBuffer()
		defer h1.PutBuffer(buf)
	} else {
		buf = new(bytes.Buffer)
	}
	var err error
	a.body, err = h1.ReadAtMost(buf, resp.Body, resp.ContentLength, c.cfg.MaxResponseBytes)
	r.received = buf.Len()
	if errors.Is(err, errSlow) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return r.interrupted(n, err)
	}
	if err != nil {
		e := r.badResponse(n, a, err)
		e.Retryable = !errors.Is(err, h1.ErrTooLarge)
		return e
	}
	if enc := resp.Header.Get("Content-Encoding"); enc != "" && enc != "identity" {
		return r.badResponse(n, a, fmt.Errorf("response has unexpected Content-Encoding %s", quoteShort(enc)))
	}
	if resp.ContentLength < 0 && len(resp.TransferEncoding) == 0 && a.mediaType == octetStream {
		// Such a body is delimited by the end of the connection, so a truncated value would look complete.
		return r.badResponse(n, a, errors.New("response does not declare its length"))
	}
	switch {
	case a.status >= 400:
		if e := r.problem(n, a); e != nil {
			if e.Code == codeUnauthenticated && r.sentToken != nil && !c.sendsToken(r.sentToken, n) {
				e.Detail = "the token was withheld from plain HTTP: begin the endpoint with https://, or with http:// and no CA if a proxy adds TLS"
			}
			c.allowRetryWithNewToken(r, e)
			if e.Code == codeHTTPSRequired {
				c.members.UseHTTPS(n)
				c.requestDiscovery() // other members may have switched to TLS too
			}
			a.noteRevision()
			return e
		}
		return r.badResponse(n, a, nil)
	case a.status >= 300 || a.status < 200:
		return r.badResponse(n, a, nil)
	}
	if err := r.decode(a); err != nil {
		return r.badResponse(n, a, err)
	}
	r.timeline, r.revision = a.timeline, a.noteRevision()
	return nil
}

// noteRevision records and returns the response's revision, or 0 if it has none.
func (a *response) noteRevision() uint64 {
	revision, err := strconv.ParseUint(a.header.Get("Trivet-Revision"), 10, 64)
	if err != nil {
		return 0
	}
	a.timeline.noteRevision(revision)
	return revision
}

// newError returns an Error for this request. Its outcome is NotApplied if certain is set or the request is a
// read.
func (r *request) newError(certain bool) *Error {
	e := &Error{op: r.op}
	if certain || !r.write {
		e.Outcome = NotApplied
	}
	return e
}

// noResponse returns the error for an attempt that got no response.
func (r *request) noResponse(n *node, certain bool, err error) *Error {
	e := r.newError(certain)
	e.Code, e.Node, e.Retryable = codeUnavailable, n.URL, !tlsconn.WillNotPass(err)
	if e.Detail = tlsconn.Explain(n.Base.Hostname(), err, time.Now()); e.Detail == "" {
		e.Detail = "no answer: " + err.Error()
	}
	e.causes = []error{foreignError{err}}
	return e
}

// badResponse returns the error for a response that is incomplete, invalid or not from Trivet. A member may
// still have applied the write, for example behind a proxy, so the outcome of a write is unknown. err may be
// nil.
func (r *request) badResponse(n *node, a *response, err error) *Error {
	e := r.newError(false)
	e.Code, e.Status = codeBadResponse, a.status
	e.Node = nodeName(n, a.header)
	mediaType := a.mediaType
	if mediaType == "" {
		mediaType = "without a Content-Type"
	}
	e.Detail = fmt.Sprintf("not a Trivet response: status %d, %s", a.status, mediaType)
	if err != nil {
		e.Detail += ": " + err.Error()
		e.causes = []error{foreignError{err}}
	}
	if text := excerpt(a.body); text != "" && err != h1.ErrTooLarge {
		e.Detail += ", beginning with " + text
	}
	// Proxies return these statuses while the members behind them restart.
	switch a.status {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		e.Retryable = true
		e.retryAfter = retryAfter(a.header)
	}
	return e
}

// excerpt returns the quoted beginning of a body, for an error message.
func excerpt(body []byte) string {
	const most = 80
	text := strings.TrimSpace(strings.ToValidUTF8(string(body[:min(len(body), most)]), ""))
	if text == "" {
		return ""
	}
	if len(body) > most {
		return strconv.Quote(text) + "…"
	}
	return strconv.Quote(text)
}

// isDialError reports whether err is a failure to connect, in which case nothing was sent.
func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// retryAfter returns the Retry-After header, or 0 if it is missing or not a number of seconds.
func retryAfter(h http.Header) time.Duration {
	seconds, err := strconv.ParseUint(h.Get("Retry-After"), 10, 16)
	if err != nil {
		return 0
	}
	return time.Duration(seconds) * time.Second
}

// nodeName returns the ID of the member that sent the headers, or its URL if they have none.
func nodeName(n *node, h http.Header) string {
	if name := h.Get("Trivet-Node"); name != "" {
		return name
	}
	return n.URL
}
