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

// request is a call in the form in which it can be sent to any node.
type request struct {
	// op describes the call for errors: `put "carts/7"`.
	op     string
	method string
	// path is percent-encoded.
	path   string
	query  queryOf
	header http.Header
	// traceparent is from Config.Traceparent.
	traceparent string
	// contentType describes body, which belongs to the caller.
	contentType string
	body        []byte
	// upload is the body if it is too large to hold in memory; else nil.
	upload *upload
	// write says that the request may change something.
	write bool
	// batchSize is the approximate size of a batch's body, and 0 for other requests.
	batchSize int
	// local: it is a read that needs no confirmation. probe: it uses the connection for health checks.
	local, probe bool
	// patient: it gets the full timeout, however fast other requests are.
	patient bool
	exchangeState
	failedAttempts int // for CallInfo
	// identified: it has an idempotency key or seqs of a session. However often it arrives, it is
	// applied once, and each time answered as the first time.
	// idempotent: applying it again changes nothing more.
	// noOverloadWait: it fails at once if the cluster is overloaded.
	identified, idempotent, noOverloadWait bool
	// noUpgradeWait makes "upgrading" final, for a caller that has a fallback.
	noUpgradeWait bool
	// ownLog: it asks for what each node forgets by itself, so another may still have what one has compacted.
	ownLog bool
	// bestEffort: it fails instead of waiting if no node answers.
	bestEffort bool
	// hasSession: it is identified by a session, which no other cluster knows. wantsSession asks
	// for that, for a write that goes in a request of its own; kind and key are what Resolve needs
	// to know about it then, and numbered has its session and seq.
	hasSession, wantsSession bool
	kind                     callKind
	key                      string
	numbered                 *call
	// shown is the token of the last attempt. kept is set if all attempts must show the same one (see
	// keptCredential).
	shown *credential
	kept  *keptCredential
	// timeline and revision are the answer's, once there is one.
	timeline *timeline
	revision uint64
	// onConn is called when the request has got its connection, right before the first byte may be
	// sent. If it returns false, nothing is sent. May be nil.
	onConn func() bool
	// onFailure is called for each failed attempt. May be nil.
	onFailure func(*Error)
	// nodeTimeout is how long one node may take; 0 for the default (timeoutIn).
	nodeTimeout time.Duration
	// grace is how much longer the client waits for the answer than it tells the node.
	grace time.Duration
	// longPoll: the node answers only when something has happened. If it does not, that is no sign
	// of a fault; but after nodeTimeout another node is asked, to be sure.
	longPoll bool
	// checkEvery, if not zero, is the longest time between two health checks of the node while it
	// does not answer (health.go). It is for requests that may rightly take long.
	checkEvery time.Duration
	// noTimeout: the call may last as long as its context. If that has no deadline, Config.Timeout
	// limits only how long the client tries to get it started (again).
	noTimeout bool
	// runsCallerCode: it calls the caller's own code, to read, to write or to report progress.
	runsCallerCode bool
	// addedDeadline: the context has a deadline, but not from the caller, so Config.Timeout applies
	// as for noTimeout.
	addedDeadline bool
	// served, if set, is when a member last served the call, which is where Config.Timeout starts. The
	// consecutive requests of one call share it.
	served *time.Time
	// attemptFunc, if set, makes the attempts, and decode is not used. It is for answers that are
	// read as they arrive.
	attemptFunc func(ctx context.Context, n *node, timeout time.Duration) *Error
	// direct: it is a POST that only reads, and may use the connections of batches.
	direct bool
	// reusesBody: decode keeps no reference to the answer's body, whose buffer is used again.
	reusesBody bool
	// decode decodes a successful answer. It is called at most once for each attempt. Its error
	// becomes the detail of a bad_response.
	decode func(*answer) error
}

// exchangeState describes a request's current or last exchange.
type exchangeState struct {
	tracker  *h1.SendTracker // nil on the fast path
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

// brief reports whether the request is repeatable, and a healthy member responds to it at once.
func (r *request) brief() bool {
	return (r.write || r.batchSize > 0) && r.repeatable() && r.checkEvery == 0 && r.nodeTimeout <= readTimeout &&
		max(r.batchSize, len(r.body)) <= h1.Chunk && !r.patient
}

// repeatable reports whether the request may be sent again, whether or not it was applied.
func (r *request) repeatable() bool { return !r.write || r.identified || r.idempotent }

// answer is a complete response. Its header is valid only while it is decoded.
type answer struct {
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

	// maxServerTimeout is the longest that ?timeout= may be.
	maxServerTimeout = 60 * time.Second
)

// attempt sends the request to one node, waits for the complete answer and decodes it. A request
// that may be sent again gets timeout to be answered; any other write gets as long as ctx, which
// has a deadline. It returns nil, or why the attempt failed.
func (c *Client) attempt(ctx context.Context, n *node, r *request, timeout time.Duration) *Error {
	left := timeLeft(ctx)
	if ctx.Err() != nil || left <= 0 {
		// Checked here because a caller's Transport may not do it.
		return r.noAnswer(n, true, context.DeadlineExceeded)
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
	if a := r.numbered; a != nil {
		a.maybeSent = a.maybeSent || e == nil || !e.unsent()
		a.unknown = a.unknown || (e != nil && e.Outcome == Unknown)
		a.noteRefused(e)
	}
	return e
}

// exchange sends the request to one node and decodes the response. It fails after limit without progress.
func (c *Client) exchange(ctx context.Context, n *node, r *request, limit time.Duration) *Error {
	if r.direct {
		if e, done := c.exchangeQuery(ctx, n, r, limit); done {
			return e
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.exchangeState = exchangeState{tracker: &h1.SendTracker{OnConn: r.onConn}}
	if r.checkEvery > 0 && c.ownTransport != nil && c.members.Shared(n) {
		c.preconnect(ctx, n)
		limit = min(limit, timeLeft(ctx))
	}
	if r.upload != nil {
		defer r.upload.watch(func() { cancel(errSlow) })()
	} else if limit += r.grace; limit < timeLeft(ctx) {
		r.watchdog = h1.NewWatchdog(limit, func() { cancel(errSlow) })
		defer r.watchdog.Stop()
	}
	if r.checkEvery > 0 {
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

// send sends the request to one node, tells it how much time is left, and returns the answer as
// soon as its headers have arrived. Its body can be read until ctx ends.
func (c *Client) send(ctx context.Context, n *node, r *request, left time.Duration) (*http.Response, *Error) {
	watched, traced, transport := r.tracker, ctx, c.transport
	if watched == nil {
		watched = new(h1.SendTracker)
	}
	if c.ownTransport != nil {
		if traced = watched.Watch(ctx); r.probe {
			transport = c.healthTransport
		}
	} else if r.onConn != nil && !r.onConn() {
		return nil, r.noAnswer(n, true, errWithdrawn)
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
		// A node that refuses the client's certificate has not finished the handshake, and reads no request.
		certain = certain || tlsconn.AsksForCertificate(err)
		if r.upload != nil {
			var failed error
			var whole bool
			if whole, failed = r.upload.state(); failed != nil {
				return nil, localFailure(r.op, "reading the file", failed)
			}
			// A node does nothing with an incomplete file.
			certain = certain || !whole
		}
		if cause := context.Cause(ctx); cause == errSlow || cause == errElsewhere {
			err = cause
		}
		if watched.Refused() {
			if err = errWithdrawn; !certain {
				err = errors.New("connection closed unexpectedly")
			}
		}
		return nil, r.noAnswer(n, certain, err)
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

// httpRequest makes the request for one node.
func (c *Client) httpRequest(ctx context.Context, n *node, r *request, body *h1.Body, left time.Duration) *http.Request {
	u := *n.Base
	// Path and RawPath must both be set: net/url sends RawPath unchanged, with nothing cleaned,
	// only if it is an encoding of Path.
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
		// GetBody stays nil: see h1.NewBody.
		req.Body, req.ContentLength = body, int64(len(r.body))
	} else if r.write {
		req.Body = http.NoBody // so that Content-Length: 0 is sent
	}
	return req.WithContext(ctx)
}

// headerFor appends the header of the request for one node to h, and notes which token it shows.
func (c *Client) headerFor(n *node, r *request, h []h1.Field) []h1.Field {
	add := func(name, value string) { h = append(h, h1.Field{Name: name, Value: value}) }
	add("User-Agent", "trivet-client-go")
	for name, values := range r.header {
		for _, value := range values {
			add(name, value)
		}
	}
	if r.numbered != nil && r.numbered.session != nil {
		add("Trivet-Session", r.numbered.session.header(r.numbered.seq))
	}
	if r.shown = c.credentialFor(r); c.shows(r.shown, n) {
		add("Authorization", r.shown.header)
	}
	if r.contentType != "" {
		add("Content-Type", r.contentType)
	}
	if r.traceparent != "" {
		add("Traceparent", r.traceparent)
	}
	return h
}

// queryWithin appends to q the query of the request, for a node that has this much time left.
func (r *request) queryWithin(left time.Duration, q queryOf) queryOf {
	return append(append(q, r.query...), "timeout="+serverTimeout(left))
}

// serverTimeout is how long the node may take. It is a little less than the time left, so that the
// node's own answer about a write arrives before the caller gives up; after that the write could
// only be called unknown.
func serverTimeout(left time.Duration) string {
	d := min(left-min(left/10, 100*time.Millisecond), maxServerTimeout)
	return strconv.FormatInt(max(d.Milliseconds(), 1), 10) + "ms"
}

// receive reads the response to its end, so that the connection can be used again, and decodes it.
func (c *Client) receive(r *request, n *node, resp *http.Response) *Error {
	r.responded = c.now()
	a := &answer{status: resp.StatusCode, header: resp.Header}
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
		return r.brokenOff(n, err)
	}
	if err != nil {
		e := r.badResponse(n, a, err)
		e.Retryable = !errors.Is(err, h1.ErrTooLarge)
		return e
	}
	if enc := resp.Header.Get("Content-Encoding"); enc != "" && enc != "identity" {
		return r.badResponse(n, a, fmt.Errorf("response has unexpected Content-Encoding %s", shown(enc)))
	}
	if resp.ContentLength < 0 && len(resp.TransferEncoding) == 0 && a.mediaType == octetStream {
		// Such a body ends when the connection does: half a value would look complete.
		return r.badResponse(n, a, errors.New("response does not declare its length"))
	}
	switch {
	case a.status >= 400:
		if e := r.problem(n, a); e != nil {
			c.noteRefusal(r, e)
			if e.Code == codeHTTPSRequired {
				c.members.UseHTTPS(n)
				c.relearn() // the others may have changed, too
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

// noteRevision records the revision of the answer, and returns it; 0 if it has none.
func (a *answer) noteRevision() uint64 {
	revision, err := strconv.ParseUint(a.header.Get("Trivet-Revision"), 10, 64)
	if err != nil {
		return 0
	}
	a.timeline.noteRevision(revision)
	return revision
}

// newError returns an Error of this request. certain says that the request was not applied. Reads
// never are.
func (r *request) newError(certain bool) *Error {
	e := &Error{op: r.op}
	if certain || !r.write {
		e.Outcome = NotApplied
	}
	return e
}

// noAnswer is the error of an attempt without an answer.
func (r *request) noAnswer(n *node, certain bool, err error) *Error {
	e := r.newError(certain)
	e.Code, e.Node, e.Retryable = codeUnavailable, n.URL, !tlsconn.WillNotPass(err)
	if e.Detail = tlsconn.Explain(n.Base.Hostname(), err, time.Now()); e.Detail == "" {
		e.Detail = "no answer: " + err.Error()
	}
	e.causes = []error{err}
	return e
}

// badResponse is the error for an answer that no node gives, or an incomplete one. It may come from
// a proxy in front of a node that did apply the write, so the outcome is unknown. err may be nil.
func (r *request) badResponse(n *node, a *answer, err error) *Error {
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
		e.causes = []error{err}
	}
	if text := excerpt(a.body); text != "" && err != h1.ErrTooLarge {
		e.Detail += ", beginning with " + text
	}
	// Proxies answer with these while the nodes behind them restart.
	switch a.status {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		e.Retryable = true
		e.retryAfter = retryAfter(a.header)
	}
	return e
}

// excerpt returns the start of a body, for an error.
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

// isDialError reports whether err says that no connection was made.
func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// retryAfter returns the Retry-After header; 0 if there is none, or if it is not a number of
// seconds.
func retryAfter(h http.Header) time.Duration {
	seconds, err := strconv.ParseUint(h.Get("Retry-After"), 10, 16)
	if err != nil {
		return 0
	}
	return time.Duration(seconds) * time.Second
}

// nodeName returns the name of the node that sent the headers.
func nodeName(n *node, h http.Header) string {
	if name := h.Get("Trivet-Node"); name != "" {
		return name
	}
	return n.URL
}
