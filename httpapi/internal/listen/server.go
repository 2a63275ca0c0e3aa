package listen

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"trivet/internal/fair"
)

// Config configures a Server. It has no defaults: only TLS, HTTP2 and the booleans may be zero.
// Its functions are called concurrently.
type Config struct {
	// Handler serves the requests that net/http parses.
	Handler http.Handler
	// NewFastHandler returns the handler for a new connection's requests on the fast path.
	NewFastHandler func(*FastConn) FastHandler
	// IsFast predicts the result of FastHandler.Route.
	IsFast func(target string) bool
	// IsShort reports whether a request target is a common data request that should finish quickly, such as a
	// get or a txn. Health checks and requests that wait for an event are not short. In an overload, the lobby
	// delays only connections that may begin with a short request.
	IsShort func(target string) bool
	// ErrorResponse returns the status, headers and body for a request that reaches no handler, given the
	// proposed status and an explanation, which may be empty.
	ErrorResponse func(status int, text string) (int, []Field, []byte)
	// Dropped is called for each connection that the lobby closes.
	Dropped func()
	Logger  *slog.Logger

	TLS   *tls.Config
	HTTP2 *http.HTTP2Config
	// Secured limits the connections that have not authenticated: see Conn.Admit.
	Secured         bool
	DisableFastPath bool
	// MaxConns limits the connections of all listeners, apart from a reserve of an eighth. ConnBudget
	// divides it among token names.
	MaxConns       int
	ConnBudget     *fair.Budget
	MaxHeaderBytes int
	// HeaderTimeout limits the wait for a request's headers, and IdleTimeout for the next request.
	HeaderTimeout, IdleTimeout time.Duration
	// BodyTimeout limits the fast path's wait for a body that the handler did not read.
	BodyTimeout time.Duration
	// ResponseTimeout limits the time from the end of the headers to the end of the response, unless the
	// handler sets a write deadline.
	ResponseTimeout time.Duration
}

// Server owns the connections of any number of listeners. Its methods are safe for concurrent use.
type Server struct {
	cfg       Config
	http      *http.Server
	fast      fastConns
	anonymous anonymousConns
	overload  overload
	// connSlots has one element for each accepted connection, including those in the reserve or a lobby.
	// conns counts those that are being served.
	connSlots chan struct{}
	conns     atomic.Int64
	// exceeded is set by each connection beyond MaxConns.
	exceeded atomic.Bool
	// refusedTLS and overloadWarning rate-limit their log messages.
	refusedTLS, overloadWarning rate.Sometimes
}

// New returns a server without listeners.
func New(cfg Config) *Server {
	// HTTP/2 without TLS works only for clients that know in advance that the server supports it
	// (RFC 9113, section 3.3). The Go client uses it for its watches.
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	return &Server{
		cfg:             cfg,
		connSlots:       make(chan struct{}, cfg.MaxConns+max(cfg.MaxConns/8, 1)),
		overloadWarning: rate.Sometimes{Interval: time.Minute},
		refusedTLS:      rate.Sometimes{Interval: 10 * time.Second},
		http: &http.Server{
			Handler:           cfg.Handler,
			ReadHeaderTimeout: cfg.HeaderTimeout,
			// ReadTimeout is not set: if it passes, net/http reports that the client has disconnected,
			// although it may only be waiting for the cluster. The handler sets a deadline for the body.
			WriteTimeout:   cfg.ResponseTimeout,
			IdleTimeout:    cfg.IdleTimeout,
			MaxHeaderBytes: cfg.MaxHeaderBytes,
			// net/http would respond to OPTIONS * without the handler's headers.
			DisableGeneralOptionsHandler: true,
			ErrorLog:                     slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
			ConnContext: func(ctx context.Context, nc net.Conn) context.Context {
				// net/http has no deadline for the first bytes of a connection, which it needs to find
				// out the HTTP version. After that it sets its own deadlines.
				_ = nc.SetReadDeadline(time.Now().Add(cfg.HeaderTimeout))
				return context.WithValue(ctx, connKey{}, nc)
			},
			ConnState: connState,
			Protocols: &protocols,
			HTTP2:     cfg.HTTP2,
		},
	}
}

// Serve serves l and closes it. After Shutdown or Close, it returns http.ErrServerClosed.
func (s *Server) Serve(l net.Listener) error {
	own := newListener(l, s)
	go own.run()
	return s.http.Serve(own)
}

// Shutdown closes the listeners and idle connections, and waits for the requests in flight. If ctx is
// done first, it calls Close and returns the context's error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.fast.shutdown()
	if err := s.http.Shutdown(ctx); err != nil {
		return errors.Join(err, s.Close())
	}
	if !Drained(ctx, s.fast.shutdown()) {
		return errors.Join(ctx.Err(), s.Close())
	}
	return nil
}

// Drained waits until idle is closed or ctx is done, and reports whether idle is closed, even if ctx is done too.
func Drained(ctx context.Context, idle <-chan struct{}) bool {
	select {
	case <-idle:
	case <-ctx.Done():
	}
	select {
	case <-idle:
		return true
	default:
		return false
	}
}

// Close closes all listeners and connections immediately.
func (s *Server) Close() error {
	s.fast.shutdown()
	s.fast.closeAll()
	return s.http.Close()
}

// stopping reports whether Shutdown or Close was called.
func (s *Server) stopping() bool { return s.fast.closed.Load() }

// Open returns the number of connections that are being served.
func (s *Server) Open() int64 { return s.conns.Load() }

// OnFastPath returns the number of connections that the fast path is serving.
func (s *Server) OnFastPath() int {
	s.fast.mu.Lock()
	defer s.fast.mu.Unlock()
	return len(s.fast.all)
}

// TakeExceeded reports whether a connection beyond MaxConns has arrived since the last call.
func (s *Server) TakeExceeded() bool { return s.exceeded.Swap(false) }
