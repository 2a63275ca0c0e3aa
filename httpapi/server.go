package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/listen"
	"trivet/httpapi/internal/request"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// Server serves the HTTP API of one member. In-process callers can use it as an http.Handler. Serve accepts
// connections from a listener, and also enforces the connection limits in Config. All methods are safe for
// concurrent use.
type Server struct {
	node        Node
	gate        *gate.Gate
	cfg         Config
	limits      store.Limits
	router      *router
	crossOrigin *http.CrossOriginProtection
	hosts       map[string]bool // the names in Config.AllowedHosts
	conns       *listen.Server
	budgets
	otherUsage atomic.Pointer[UsageSource]
	slowLog    slowLog
	activity   activity
	recording  sync.Once
	audited    *gate.Audit
	writeAudit *gate.WriteAudit // nil without Config.AuditPrefixes
	// progress writes the progress frames of text watches, and protoProgress those of protobuf watches.
	progress, protoProgress *progress
	metrics                 *metrics
	// reportSlot is held while an index report is computed.
	reportSlot chan struct{}
	connLimit  connLimit
	// local counts the in-process requests that are in flight.
	local localCalls
	// leaving is set by Leave, draining by Drain. Neither is ever reset.
	leaving, draining atomic.Bool
	// stopping is closed by Shutdown, which also ends life. Streams and waiting requests end then.
	stopping chan struct{}
	stopOnce sync.Once
	life     context.Context
	endLife  context.CancelFunc
}

// New returns the server of a member. It only fails if cfg is invalid.
func New(node Node, cfg Config) (*Server, error) {
	textInterval := cmp.Or(cfg.ProgressInterval, textProgressInterval)
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	hosts, err := hostNames(cfg.AllowedHosts)
	if err != nil {
		return nil, err
	}
	s := &Server{
		node:        node,
		cfg:         cfg,
		limits:      cfg.storeLimits(),
		crossOrigin: http.NewCrossOriginProtection(),
		hosts:       hosts,
		budgets:     newBudgets(cfg),
		reportSlot:  make(chan struct{}, 1),

		gate:     gate.New(node, cfg.RequireToken, cfg.Logger),
		audited:  gate.NewAudit(cfg.Audit, cfg.Logger, node.ID()),
		stopping: make(chan struct{}),
	}
	s.writeAudit = s.audited.ForWrites(node, cfg.AuditPrefixes)
	hasLeader := func() bool { return node.Status().Leader != "" && !node.Lagging() }
	s.progress, s.protoProgress = newProgress(textInterval, hasLeader), newProgress(cfg.ProgressInterval, hasLeader)
	s.progress.catchesUp = true
	s.life, s.endLife = context.WithCancel(context.Background())
	s.metrics = newMetrics(s)
	resources := s.resources()
	s.metrics.http.setResources(resources)
	s.router = newRouter(resources)
	s.conns = newListenServer(s)
	return s, nil
}

// Serve serves the listener until Shutdown or Close is called, and closes it. It returns nil after
// those, otherwise the error that stopped it. Several listeners can be served at the same time.
func (s *Server) Serve(l net.Listener) error {
	s.recording.Do(func() {
		s.node.SetActivity(s.activity.after)
		go s.recordActivity()
	})
	err := s.conns.Serve(l)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("httpapi: serve %v: %w", l.Addr(), err)
}

// Leave steers clients to other members while the server keeps serving: /readyz and OPTIONS requests report
// draining, and responses have `Connection: close`. It returns when grace has elapsed, no connection is left,
// or ctx is done. Call it before Shutdown. It cannot be undone.
func (s *Server) Leave(ctx context.Context, grace time.Duration) {
	s.leaving.Store(true)
	over := time.NewTimer(grace)
	defer over.Stop()
	look := time.NewTicker(leaveTick)
	defer look.Stop()
	for s.conns.Open() > 0 {
		select {
		case <-look.C:
		case <-over.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// leaveTick is how often Leave checks whether all connections are closed.
const leaveTick = 5 * time.Millisecond

// Drain makes /readyz fail, and rejects new requests with 503 draining, except those for resources that are
// always served, such as /livez, /metrics and /v1/status. Requests in flight continue. It cannot be undone.
func (s *Server) Drain() { s.draining.Store(true) }

// Shutdown calls Drain, terminates streams with a final error frame, and waits for requests in
// flight. If ctx is done first, it closes the remaining connections and returns the context's
// error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.Drain()
	s.stop()
	err := s.conns.Shutdown(ctx)
	if !listen.Drained(ctx, s.local.close()) {
		return errors.Join(errLocalBusy, cmp.Or(err, ctx.Err()))
	}
	return err
}

// stop ends streams and waiting requests.
func (s *Server) stop() {
	s.stopOnce.Do(func() {
		close(s.stopping)
		s.endLife()
	})
}

// Close closes all connections immediately. New in-process requests are rejected; those in flight
// end with their contexts.
func (s *Server) Close() error {
	s.Drain()
	s.local.close()
	defer s.stop() // stop after closing the connections, or only some streams would get a final frame
	return s.conns.Close()
}

// ServeHTTP serves one request.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{srv: s, w: w, r: r, conn: listen.BeginResponse(r), hostProblem: s.checkHost(r)}
	if c.isHTTP2() {
		c.serveStream()
	} else {
		c.serve()
	}
}

// serve serves the request.
func (c *call) serve() {
	c.start, c.query = time.Now(), request.Query{Timeout: request.DefaultTimeout}
	defer c.end()
	defer c.recoverPanic()
	if c.r.ContentLength != 0 {
		// This is needed even if the handler does not read the body: net/http reads the rest of it before the
		// response, however slowly it arrives.
		c.setReadDeadline(c.start.Add(c.srv.cfg.BodyTimeout))
	}
	if p := c.srv.handle(c); p != nil {
		c.reject(p)
	}
}

// handle finds the handler, admits the request and calls the handler.
func (s *Server) handle(c *call) (p *trivetpb.Problem) {
	if c.conn != nil && c.conn.MissingTLS() {
		c.set("Connection", "close")
		return &trivetpb.Problem{Code: trivetpb.Code_HTTPS_REQUIRED, Detail: listen.UseHTTPS}
	}
	if c.r.Method == http.MethodOptions {
		return s.options(c)
	}
	if c.resource == nil {
		if c.resource, p = s.router.find(c.r); p != nil {
			return p
		}
	}
	rs := c.resource
	// Watches manage their own deadline.
	if c.isHTTP2() && !rs.bounded && !rs.watch {
		c.w = newStreamWriter(c.w, c.start.Add(s.cfg.responseTimeout()))
	}
	m, allow, p := rs.lookUp(c.r.Method)
	if p != nil {
		c.set("Allow", allow)
		return p
	}
	rawQuery := c.r.URL.RawQuery
	if rs.anyQuery {
		rawQuery = ""
	}
	if c.query, p = request.ParseQuery(rawQuery, m.params); p != nil {
		return p
	}
	if c.valueForm, p = encode.ParseValueForm(&c.query); p != nil {
		return p
	}
	if !rs.alwaysServed && s.draining.Load() {
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
	}
	if c.hostProblem != nil && !rs.anyHost {
		return c.hostProblem
	}
	// Without this check, any web page could write to the member through the browser of a user who can reach
	// it. For a member on loopback it is the only protection.
	if err := s.crossOrigin.Check(c.r); err != nil {
		return crossOriginProblem(c.r)
	}
	if c.isAudited(m) {
		c.beginAudit()
		defer func() { c.endAudit(p) }()
	}
	if p := c.authenticate(m.needs); p != nil {
		return p
	}
	if c.conn != nil && !c.conn.Admit(c.name(), c.caller != nil) && !rs.alwaysServed {
		c.set("Connection", "close")
		return c.overloaded(refusedConnections, "too many connections to this member")
	}
	if !rs.alwaysServed {
		if p := c.admit(); p != nil {
			return p
		}
		defer c.releaseSlot()
	}
	if !c.safe() {
		if p := c.rejectLate(); p != nil {
			return p
		}
		if p := c.checkBody(); p != nil {
			return p
		}
		if p := c.parseIdentityAndGuards(); p != nil {
			return p
		}
	}
	return m.handle(c)
}

// options serves OPTIONS for every resource, and for / and *. Load balancers such as HAProxy use OPTIONS as a
// health check, so it fails while the member is leaving or draining.
func (s *Server) options(c *call) (p *trivetpb.Problem) {
	allow := http.MethodOptions
	if path := c.r.URL.Path; path != "/" && path != "*" {
		if c.resource, p = s.router.find(c.r); p != nil {
			return p
		}
		allow = c.resource.allow()
	}
	if s.leaving.Load() || s.draining.Load() {
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
	}
	c.set("Allow", allow)
	c.header()
	c.writeHead(http.StatusNoContent)
	return nil
}

// recoverPanic turns a panic into a problem if the response has not begun. Otherwise it aborts the response, so
// that it does not look complete.
func (c *call) recoverPanic() {
	cause := recover()
	if cause == nil {
		return
	}
	if cause == http.ErrAbortHandler {
		panic(cause)
	}
	c.srv.cfg.Logger.Error("httpapi: a handler panicked",
		"method", c.r.Method, "path", c.r.URL.Path, "panic", cause, "stack", string(debug.Stack()))
	if c.started {
		panic(http.ErrAbortHandler)
	}
	c.writeProblem(&trivetpb.Problem{
		Code:    trivetpb.Code_INTERNAL,
		Detail:  "see the member's log for details",
		Unknown: !c.safe(),
	})
}
