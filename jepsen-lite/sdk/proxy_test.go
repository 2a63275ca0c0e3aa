//go:build linux

package sdk

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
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

// operation is a request, or its part of a batch.
type operation struct {
	Key string
	Seq uint64
	// identity is empty if it has none.
	identity string
}

// operations returns what a request asks for, and leaves its body unread.
func operations(r *http.Request) []operation {
	if r.URL.Path != "/v1/batch" {
		numbered, _, _ := strings.Cut(r.Header.Get("Trivet-Session"), ";ack")
		return []operation{{Key: strings.TrimPrefix(r.URL.Path, "/v1/kv/"), identity: numbered + r.Header.Get("Idempotency-Key")}}
	}
	body, _ := io.ReadAll(r.Body) // the member refuses a truncated one
	r.Body = io.NopCloser(bytes.NewReader(body))
	var batch struct {
		Session uint64
		Ops     []operation
	}
	if json.Unmarshal(body, &batch) != nil {
		return nil
	}
	for i, op := range batch.Ops {
		if op.Seq != 0 {
			batch.Ops[i].identity = fmt.Sprintf("%d;seq=%d", batch.Session, op.Seq)
		}
	}
	return batch.Ops
}

// intercept starts a proxy, which forwards a request once before has returned.
func (w *world) intercept(before func(*http.Request)) *proxy {
	return w.startProxy(func(r *http.Request) bool { before(r); return false })
}

// loseResponses starts a proxy that drops the first response to every write, after the cluster has applied it.
// It counts the writes that are repeated.
func (w *world) loseResponses(repeats *atomic.Int64) *proxy {
	var seen sync.Map
	return w.startProxy(func(r *http.Request) (drop bool) {
		for _, op := range operations(r) {
			if op.identity == "" {
				continue
			}
			if _, repeated := seen.LoadOrStore(op.identity, true); repeated {
				repeats.Add(1)
			} else {
				drop = true
			}
		}
		return drop
	})
}

// startProxy starts a proxy. Its function runs before a request is forwarded, and reports whether to drop the response.
func (w *world) startProxy(before func(*http.Request) (drop bool)) *proxy {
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
		if before(r) {
			forward.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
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
