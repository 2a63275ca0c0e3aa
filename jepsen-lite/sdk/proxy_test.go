//go:build linux

package sdk

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"

	"github.com/stretchr/testify/require"
)

// proxy is an HTTP proxy in front of the leader.
type proxy struct {
	url string
	// accepted counts its connections.
	accepted atomic.Int64
}

type connectionKey struct{}

// connection returns the number of a request's connection, from 1.
func connection(r *http.Request) int64 { return r.Context().Value(connectionKey{}).(int64) }

// intercept starts a proxy, which forwards a request once before has returned.
func (w *world) intercept(before func(*http.Request)) *proxy {
	target, err := url.Parse(w.urls[w.leader])
	require.NoError(w, err)
	certificate, err := tls.LoadX509KeyPair(w.path("certs/n1/api.crt"), w.path("certs/n1/api.key"))
	require.NoError(w, err)
	quiet := log.New(io.Discard, "", 0)
	forward := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport: &http.Transport{TLSClientConfig: w.tls.Clone(), MaxIdleConnsPerHost: 256},
		ErrorLog:  quiet,
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		before(r)
		forward.ServeHTTP(response, r)
	}))
	p := new(proxy)
	server.TLS, server.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{certificate}}, quiet
	server.Config.BaseContext = func(net.Listener) context.Context { return w.ctx }
	server.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, connectionKey{}, p.accepted.Add(1))
	}
	server.StartTLS()
	w.Cleanup(server.Close)
	p.url = server.URL
	return p
}
