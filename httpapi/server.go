package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"trivet/internal/gate"
	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// Node is what a Server needs of a member. *raftnode.Node implements it.
type Node interface {
	// Propose replicates and applies the commands, and returns a result for each. It retains no
	// reference to them after it returns, even if ctx is done.
	Propose(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error)
	// AwaitRead returns once Store is as fresh as requested.
	AwaitRead(ctx context.Context, o raftnode.ReadOptions) (raftnode.Proof, error)
	// Pace returns a snapshot writer that is throttled while the member is busy.
	Pace(w io.Writer) io.Writer
	// Store returns the local state.
	Store() *store.Store
	// Done is closed when the node has failed or was closed. Store no longer changes after that.
	Done() <-chan struct{}
	ID() string
	ClusterID() string
	Status() raftnode.Status
	Cluster(ctx context.Context) (raftnode.ClusterStatus, error)
	// Ready returns the reasons why the node cannot serve, none if it can.
	Ready(maxLag uint64) []string
	// Stats returns the member's metrics.
	Stats() raftnode.Stats
	Membership
}

// Server serves the HTTP API of one node. It is an http.Handler for callers in the same process,
// and can serve listeners, with all limits of its Config. All methods can be called concurrently.
type Server struct {
	node        Node
	gate        *gate.Gate
	cfg         Config
	limits      store.Limits
	router      *router
	crossOrigin *http.CrossOriginProtection
	hosts       map[string]bool // for knowsHost
	http        *http.Server
	// fast has the connections that are served without net/http.
	fast fastConns
	budgets
	anonymous  anonymousConns
	otherUsage atomic.Pointer[UsageSource]
	slowLog    slowLog
	// refusedTLS keeps the lines of refuseTLS and refuseCertificate few.
	refusedTLS rate.Sometimes
	activity   activity
	recording  sync.Once
	audited    *gate.Audit
	// progress writes the progress frames of text watches, and protoProgress those of the others.
	progress, protoProgress *progress
	metrics                 *metrics
	// connSlots has one slot for each open connection, including those that are only told that
	// there are too many. conns is their number.
	connSlots chan struct{}
	// reportSlot is held while an index report is computed.
	reportSlot chan struct{}
	conns      atomic.Int64
	connLimit  connLimit
	overload   overload
	// overloadWarning keeps the log lines of the lobby few.
	overloadWarning rate.Sometimes
	// local counts the requests in the same process.
	local localCalls
	// leaving is set by Leave, draining by Drain. Neither is ever reset.
	leaving, draining atomic.Bool
	// impaired is raftnode.Node.Impaired.
	impaired func() bool
	// stopping is closed by Shutdown, which also ends life. Streams and waiting requests end then.
	stopping chan struct{}
	stopOnce sync.Once
	life     context.Context
	endLife  context.CancelFunc
}

// New returns the server of a node. It only fails if cfg is invalid.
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
		connSlots:   make(chan struct{}, cfg.MaxConns+max(cfg.MaxConns/8, 1)),

		overloadWarning: rate.Sometimes{Interval: time.Minute},
		refusedTLS:      rate.Sometimes{Interval: 10 * time.Second},
		gate:            gate.New(node, cfg.RequireToken, cfg.Logger),
		audited:         gate.NewAudit(cfg.Audit, cfg.Logger, node.ID()),
		stopping:        make(chan struct{}),
	}
	hasLeader := func() bool { return node.Status().Leader != "" }
	s.progress, s.protoProgress = newProgress(textInterval, hasLeader), newProgress(cfg.ProgressInterval, hasLeader)
	s.progress.catchesUp = true
	s.impaired = func() bool { return false }
	if n, ok := node.(impairedNode); ok {
		s.impaired = n.Impaired
	}
	s.life, s.endLife = context.WithCancel(context.Background())
	s.metrics = newMetrics(s)
	resources := s.resources()
	s.metrics.http.setResources(resources)
	s.router = newRouter(resources)
	s.http = &http.Server{
		Handler:           s,
		ReadHeaderTimeout: cfg.HeaderTimeout,
		// ReadTimeout is not set: if it passes, net/http reports that the caller has disconnected,
		// although the caller may only be waiting for the cluster. Bodies have their own deadline,
		// see serve.
		//
		// WriteTimeout starts at the end of the headers, so it must include everything that comes
		// before the answer is written.
		WriteTimeout:   cfg.BodyTimeout + maxTimeout + cfg.WriteTimeout,
		IdleTimeout:    cfg.IdleTimeout,
		MaxHeaderBytes: cfg.MaxHeaderBytes,
		// net/http would answer OPTIONS * without our headers.
		DisableGeneralOptionsHandler: true,
		ErrorLog:                     slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, nc net.Conn) context.Context {
			// net/http has no deadline for the first bytes of a connection, which it needs to find
			// out the HTTP version. After that it sets its own deadlines.
			_ = nc.SetReadDeadline(time.Now().Add(cfg.HeaderTimeout))
			return withConn(ctx, nc)
		},
		ConnState: connState,
		Protocols: new(http.Protocols),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams,
			MaxReadFrameSize:     16 << 10,
			// An unread body leaves half of the connection's window to other requests.
			MaxReceiveBufferPerStream: streamWindowBytes, MaxReceiveBufferPerConnection: 2 * streamWindowBytes,
			// The deadline of an answer ends its stream with a frame. If the connection accepts no
			// data, that frame would wait behind all others.
			WriteByteTimeout: cfg.WriteTimeout,
		},
	}
	// HTTP/2 without TLS works only for clients that know in advance that the server supports it
	// (RFC 9113, section 3.3). The Go client uses it for its watches.
	s.http.Protocols.SetHTTP1(true)
	s.http.Protocols.SetHTTP2(true)
	s.http.Protocols.SetUnencryptedHTTP2(true)
	return s, nil
}

// Serve serves the listener until Shutdown or Close is called, and closes it. It returns nil after
// those, otherwise the error that stopped it. Several listeners can be served at the same time.
func (s *Server) Serve(l net.Listener) error {
	s.recording.Do(func() {
		if node, ok := s.node.(activitySink); ok {
			node.SetActivity(s.activity.after)
		}
		go s.recordActivity()
	})
	own := newListener(l, s)
	go own.run()
	err := s.http.Serve(own)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("httpapi: serve %v: %w", l.Addr(), err)
}

// Leave steers clients to other members while still serving all requests: /readyz reports draining,
// and every response has `Connection: close`. It returns when grace has elapsed, no connection is
// left, or ctx is done. Call it before Shutdown. It cannot be undone.
func (s *Server) Leave(ctx context.Context, grace time.Duration) {
	s.leaving.Store(true)
	over := time.NewTimer(grace)
	defer over.Stop()
	look := time.NewTicker(leaveTick)
	defer look.Stop()
	for s.conns.Load() > 0 {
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

// Drain rejects new requests with 503 draining, except those about the member itself, and makes
// /readyz fail. Requests in flight continue. It cannot be undone.
func (s *Server) Drain() { s.draining.Store(true) }

// Shutdown calls Drain, terminates streams with a final error frame, and waits for requests in
// flight. If ctx is done first, it closes the remaining connections and returns the context's
// error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.Drain()
	s.stop()
	s.fast.shutdown()
	if err := s.http.Shutdown(ctx); err != nil {
		return errors.Join(err, s.cutOff())
	}
	select {
	case <-s.fast.shutdown():
	case <-ctx.Done():
		return errors.Join(ctx.Err(), s.cutOff())
	}
	select {
	case <-s.local.close():
		return nil
	case <-ctx.Done():
		return errors.Join(errLocalBusy, ctx.Err())
	}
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
	s.stop()
	s.local.close()
	s.fast.shutdown()
	return s.cutOff()
}

// cutOff closes all connections.
func (s *Server) cutOff() error {
	s.fast.closeAll()
	return s.http.Close()
}

// ServeHTTP serves one request.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{srv: s, w: w, r: r, conn: connOf(r), hostProblem: s.checkHost(r)}
	c.conn.startResponse(r)
	if c.isHTTP2() {
		c.serveStream()
	} else {
		c.serve()
	}
}

// serve serves the request.
func (c *call) serve() {
	c.start, c.query = time.Now(), query{timeout: defaultTimeout}
	defer c.end()
	defer c.recoverPanic()
	if c.r.ContentLength != 0 {
		// This is needed even if the handler does not read the body: net/http reads the rest of it
		// before the answer, however slowly it arrives.
		c.setReadDeadline(c.start.Add(c.srv.cfg.BodyTimeout))
	}
	if p := c.srv.handle(c); p != nil {
		c.writeProblem(p)
	}
}

// serveWhole is serve without net/http around it. It returns false if the handler aborted the answer.
func (c *call) serveWhole() (whole bool) {
	defer func() {
		if whole {
			return
		}
		// serve has logged every other cause.
		if cause := recover(); cause != nil && cause != http.ErrAbortHandler {
			c.srv.cfg.Logger.Error("httpapi: a handler panicked", "panic", cause)
		}
	}()
	c.serve()
	return true
}

// handle finds the handler, admits the request and calls the handler.
func (s *Server) handle(c *call) (p *trivetpb.Problem) {
	if c.conn != nil && c.conn.missingTLS {
		c.set("Connection", "close")
		return &trivetpb.Problem{Code: trivetpb.Code_HTTPS_REQUIRED, Detail: useHTTPS}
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
		c.w = newStreamWriter(c.w, c.start.Add(s.http.WriteTimeout))
	}
	m, allow, p := rs.lookUp(c.r.Method)
	if p != nil {
		c.set("Allow", allow)
		return p
	}
	if c.query, p = parseQuery(c.r.URL.RawQuery, m.params); p != nil {
		return p
	}
	if c.valueForm, p = parseValueForm(&c.query); p != nil {
		return p
	}
	if !rs.always && s.draining.Load() {
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
	}
	if c.hostProblem != nil && !rs.anyHost {
		return c.hostProblem
	}
	// Without this check, any web page could write to the node through the browser of a user who
	// can reach it. For a node on loopback it is the only protection.
	if err := s.crossOrigin.Check(c.r); err != nil {
		return &trivetpb.Problem{Code: trivetpb.Code_PERMISSION_DENIED, Detail: "writes from web pages of another origin are refused"}
	}
	if c.isAudited(m) {
		c.beginAudit()
		defer func() { c.endAudit(p) }()
	}
	if p := c.authenticate(m.needs); p != nil {
		return p
	}
	if !c.admitConn() && !rs.always {
		c.set("Connection", "close")
		return c.overloaded(refusedConnections, "too many connections to this member")
	}
	if !rs.always {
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

// options serves OPTIONS for every resource, and for / and *. Load balancers use the last two as
// health checks, HAProxy by default. So a node that is leaving answers them with an error.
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

// recoverPanic turns a panic into a problem if the answer has not begun. Otherwise it closes the
// connection, so that the caller cannot take half an answer for the whole.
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
