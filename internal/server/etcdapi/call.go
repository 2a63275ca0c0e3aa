package etcdapi

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"trivet/internal/access"
	"trivet/internal/fair"
)

var errTooManyCalls = status.Error(codes.ResourceExhausted, "etcdserver: too many requests in flight: close unused streams, or retry later")

// callBudgets limits the number of calls and the bytes of their requests.
type callBudgets struct{ calls, bytes *fair.Budget }

// call tracks the shares of the server's budgets that one unary call or stream holds.
type call struct {
	srv *Server
	// caller is the call's token. It is nil until a token has been verified, which an unsecured member does not
	// require.
	caller        atomic.Pointer[access.Token]
	slot, request reservation

	// transport is done once the transport can no longer hold any response of the call in memory.
	transport context.Context
	// conn is the client's connection, or nil if the call did not arrive through Serve.
	conn *countedConn
	// response is the memory reserved for the next response, or nil. The handler's goroutine owns it.
	response *charge
	// redirect is the error that makes the client retry at another member (redirect.go), or nil if the call
	// cannot be redirected. The handler's goroutine owns it.
	redirect error

	// host, json and writer are set only for calls that net/http serves.
	host   string // the client's address, without the port
	json   bool
	writer *responseWriter
}

type callKey struct{}

// callOf returns the call of a context, or nil if it has none, as in background work or when a method of Server
// is called directly.
func callOf(ctx context.Context) *call {
	c, _ := ctx.Value(callKey{}).(*call)
	return c
}

// admit reserves a slot for the call, and reports whether one was available. On a secured member, calls that
// are not authenticated yet use separate budgets, which are divided fairly among client addresses.
func (c *call) admit(caller *access.Token) bool {
	budgets, name := c.srv.named, access.NameOf(caller)
	if caller == nil && c.srv.cfg.RequireToken {
		budgets, name = c.srv.anonymous, c.host
	}
	c.caller.Store(caller)
	c.slot.budget, c.slot.name = budgets.calls, name
	c.request.budget, c.request.name = budgets.bytes, name
	return (caller == nil || c.conn.chargeTo(name)) && c.slot.grow(1)
}

// authenticated moves the call to its caller's share, if it was admitted before the token was known.
func (c *call) authenticated(caller *access.Token) error {
	if c == nil || caller == nil || c.caller.Swap(caller) != nil {
		return nil
	}
	if !c.conn.chargeTo(caller.Name) || !c.slot.move(c.srv.named.calls, caller.Name) || !c.request.move(c.srv.named.bytes, caller.Name) {
		return errTooManyCalls
	}
	return nil
}

func (c *call) close() {
	c.slot.close()
	c.request.close()
}

// admitHTTP admits requests before their bodies are read, and routes them by content type.
func (s *Server) admitHTTP(gateway http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := &call{srv: s, transport: r.Context(), host: hostOf(r.RemoteAddr), json: !isGRPC(r), writer: newResponseWriter(w)}
		if addr, ok := r.Context().Value(http.LocalAddrContextKey).(localAddr); ok {
			c.conn = addr.conn
		}
		defer c.close()
		defer c.writer.finish()
		admitted := c.admit(s.knownCaller(r)) && c.request.grow(headerBytes(r.Header))
		r = r.WithContext(context.WithValue(r.Context(), callKey{}, c))
		switch {
		case admitted && c.json:
			r.Body = c.limitBody(w, r.Body)
			gateway.ServeHTTP(c.writer, r)
		case admitted:
			s.serveGRPC(c, r)
		default:
			c.reject(errTooManyCalls)
		}
	})
}

func headerToken(r *http.Request) string {
	return trimBearer(cmp.Or(r.Header.Get("Token"), r.Header.Get("Authorization")))
}

// knownCaller authenticates a request without consulting the cluster. It returns nil on failure.
func (s *Server) knownCaller(r *http.Request) (caller *access.Token) {
	if text := headerToken(r); text != "" {
		caller, _ = s.gate.Identify(text, nil)
	} else if identities := identitiesOf(r.Context()); s.cfg.RequireToken && len(identities) > 0 {
		caller, _ = s.gate.IdentifyCertificate(identities, nil)
	}
	return caller
}

// enter returns the call that a handler serves, and admits it if it came through grpc-go's own transport.
// After a nil error, the handler's goroutine must call leave.
func (s *Server) enter(ctx context.Context) (context.Context, *call, error) {
	if needsLeader(ctx) && !s.hasLeader() {
		return nil, nil, rpctypes.ErrGRPCNoLeader
	}
	if c := callOf(ctx); c != nil {
		return ctx, c, nil
	}
	p, _ := peer.FromContext(ctx)
	conn := p.LocalAddr.(localAddr).conn
	c := &call{srv: s, transport: conn.open, conn: conn}
	if !c.admit(nil) {
		return nil, nil, errTooManyCalls
	}
	return context.WithValue(ctx, callKey{}, c), c, nil
}

func (c *call) leave() {
	c.dropResponse()
	if c.writer == nil {
		c.close()
	}
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// HeavyUsers returns the clients that hold much of a nearly exhausted resource. They are identified by token
// name or, for connections that have not authenticated, by address.
func (s *Server) HeavyUsers() []fair.Usage {
	return fair.HeavyUsers(s.named.calls, s.named.bytes, s.responses, s.watching, s.conns)
}
