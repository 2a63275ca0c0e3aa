package httpapi

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/listen"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
)

// CertificateSource provides a server certificate that may be replaced at any time.
type CertificateSource interface {
	// Certificate returns the current certificate, with Leaf set. It must be safe for concurrent use.
	// Callers do not modify the result.
	Certificate() *tls.Certificate
}

// newListenServer connects package listen, which owns the connections, to the router, the handlers and the metrics.
func newListenServer(s *Server) *listen.Server {
	cfg := &s.cfg
	return listen.New(listen.Config{
		Handler:        s,
		NewFastHandler: func(w *listen.FastConn) listen.FastHandler { return &fastHandler{srv: s, w: w} },
		IsFast:         func(target string) bool { return s.router.findFast(target) != nil },
		IsShort:        s.router.isShort,
		ErrorResponse:  s.unparsedResponse,
		Dropped:        s.metrics.http.refused.WithLabelValues(string(refusedCPU)).Inc,
		Logger:         cfg.Logger,

		TLS:             cfg.TLS,
		Secured:         cfg.RequireToken,
		DisableFastPath: cfg.DisableFastPath,
		MaxConns:        cfg.MaxConns,
		ConnBudget:      s.connections,
		MaxHeaderBytes:  cfg.MaxHeaderBytes,
		HeaderTimeout:   cfg.HeaderTimeout,
		BodyTimeout:     cfg.BodyTimeout,
		ResponseTimeout: cfg.responseTimeout(),
		IdleTimeout:     cfg.IdleTimeout,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams,
			MaxReadFrameSize:     16 << 10,
			// The connection's window is twice a stream's, so that one unread body cannot block the other
			// requests.
			MaxReceiveBufferPerStream: streamWindowBytes, MaxReceiveBufferPerConnection: 2 * streamWindowBytes,
			// When a response's deadline expires, its stream is reset with a frame. If the connection accepts
			// no data, that frame is never sent, so the connection needs its own timeout.
			WriteByteTimeout: cfg.WriteTimeout,
		},
	})
}

// responseTimeout returns the write timeout of a response. It counts from the end of the request's headers, so
// it includes reading the body and waiting for the cluster.
func (c Config) responseTimeout() time.Duration {
	return c.BodyTimeout + request.MaxTimeout + c.WriteTimeout
}

// fastHandler is the listen.FastHandler of one connection. It reuses its call.
type fastHandler struct {
	srv      *Server
	w        *listen.FastConn
	resource *resource
	// hostProblem is the result of checkHost for the current headers.
	hostProblem *trivetpb.Problem
	call        call
}

func (h *fastHandler) Route(target string) bool {
	h.resource = h.srv.router.findFast(target)
	return h.resource != nil
}

func (h *fastHandler) Serve(r *http.Request, newHeaders bool) (ended time.Time, complete bool) {
	if newHeaders {
		h.hostProblem = h.srv.checkHost(r)
	}
	h.call = call{srv: h.srv, w: h.w, r: r, conn: h.w.Conn(), resource: h.resource, hostProblem: h.hostProblem}
	defer func() {
		if complete {
			return
		}
		// call.serve has already logged any panic of a handler. If the response had begun, it has replaced that
		// panic with ErrAbortHandler.
		if cause := recover(); cause != nil && cause != http.ErrAbortHandler {
			h.srv.cfg.Logger.Error("httpapi: a handler panicked", "panic", cause)
		}
	}()
	h.call.serve()
	return h.call.start.Add(h.call.took), true
}

// ownConn returns the connection if this call is the only one that uses it. It returns nil over
// HTTP/2, where requests share a connection, and on the fast path, where
// the connection is the ResponseWriter.
func (c *call) ownConn() *listen.Conn {
	if _, fast := c.w.(*listen.FastConn); fast || c.r.ProtoMajor > 1 {
		return nil
	}
	return c.conn
}

// unparsedResponse is listen.Config.ErrorResponse. It also counts the request.
func (s *Server) unparsedResponse(status int, text string) (int, []listen.Field, []byte) {
	p := &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: text}
	if status == http.StatusRequestHeaderFieldsTooLarge {
		p = s.headersTooLarge()
	}
	switch status {
	case http.StatusExpectationFailed:
		p.Detail = "Expect supports only 100-continue"
	case http.StatusUpgradeRequired:
		p.Code = trivetpb.Code_HTTPS_REQUIRED
	case http.StatusNotImplemented: // a Transfer-Encoding other than chunked
	case http.StatusHTTPVersionNotSupported:
	default:
		status = p.Code.Info().Status
	}
	if p.Detail == "" {
		p.Detail = "malformed HTTP/1.1 request; if its path has a % or a space, write %25 or %20 for it"
	}
	body := append(encode.AppendProblemAs(nil, p, status), '\n')
	s.metrics.http.unparsed(status)
	return status, []listen.Field{
		{Name: "Trivet-Revision", Value: strconv.FormatUint(s.node.Store().Revision(), 10)},
		{Name: "Trivet-Node", Value: s.node.ID()},
		{Name: "Trivet-Cluster", Value: s.node.ClusterID()},
		{Name: "Cache-Control", Value: noStore},
		{Name: "Content-Type", Value: problemType},
		{Name: "Content-Length", Value: strconv.Itoa(len(body))},
	}, body
}

func (s *Server) headersTooLarge() *trivetpb.Problem {
	return &trivetpb.Problem{
		Code:   trivetpb.Code_HEADERS_TOO_LARGE,
		Detail: fmt.Sprintf("the request line and headers are too long, or have more than %d header values", http.DefaultMaxHeaderValueCount),
		Limit:  uint64(s.cfg.MaxHeaderBytes),
	}
}
