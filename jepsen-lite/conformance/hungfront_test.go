package conformance

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"trivet/internal/apijson"
)

// front presents one member as three, each at its own address or all behind a load balancer without health checks.
// The one that receives the first request that matches a pattern can hang, so a test need not know a client's choice.
type front struct {
	member  *url.URL
	pattern *regexp.Regexp
	// hangsAtOnce makes that member hang before it has forwarded the request.
	hangsAtOnce bool
	// prepares is the time between the headers and the body of each response to such a request.
	prepares time.Duration
	// caught is closed when the request has arrived.
	caught chan struct{}

	// victim is the number of the member that has caught the request, from 1.
	victim, connections, requests atomic.Int32
	hangs                         atomic.Bool
}

const frontMembers = 3

type memberKey struct{}

// start returns the endpoints, which serve until the test ends.
func (f *front) start(t *testing.T, balanced bool) string {
	f.caught = make(chan struct{})
	var urls []string
	for i := int32(1); i <= frontMembers && (i == 1 || !balanced); i++ {
		s := httptest.NewUnstartedServer(f)
		s.Config.BaseContext = func(net.Listener) context.Context { return t.Context() }
		s.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
			if balanced {
				return context.WithValue(ctx, memberKey{}, f.connections.Add(1)%frontMembers+1)
			}
			return context.WithValue(ctx, memberKey{}, i)
		}
		s.Start()
		t.Cleanup(s.Close)
		urls = append(urls, s.URL)
	}
	return strings.Join(urls, ",")
}

func (f *front) isHung(member int32) bool { return f.hangs.Load() && f.victim.Load() == member }

func (f *front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	member := r.Context().Value(memberKey{}).(int32)
	body, _ := io.ReadAll(r.Body) // the member refuses a truncated one
	r.Body = io.NopCloser(strings.NewReader(string(body)))
	var ready time.Time
	if f.pattern.MatchString(r.RequestURI + " " + string(body)) {
		ready = time.Now().Add(f.prepares)
		f.requests.Add(1)
		if f.victim.CompareAndSwap(0, member) {
			f.hangs.Store(f.hangsAtOnce)
			close(f.caught)
		}
	}
	out := &hangingWriter{w, ready, func() {
		if f.isHung(member) {
			<-r.Context().Done()
			panic(http.ErrAbortHandler)
		}
	}}
	out.await()
	proxy := httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(f.member) }, ErrorLog: log.New(io.Discard, "", 0),
		ModifyResponse: func(response *http.Response) error {
			response.Header.Set("Trivet-Node", fmt.Sprint("n", member))
			if r.URL.Path == "/v1/cluster" {
				f.describe(response, member)
			}
			return nil
		},
	}
	proxy.ServeHTTP(out, r)
}

// describe replaces the list of members in a response with those of the front.
func (f *front) describe(response *http.Response, leader int32) {
	doc := apijson.Cluster{Cluster: response.Header.Get("Trivet-Cluster"), Leader: fmt.Sprint("n", leader)}
	for i := int32(1); i <= frontMembers; i++ {
		doc.Members = append(doc.Members, apijson.Member{ID: fmt.Sprint("n", i), Role: "voter", Leader: i == leader, Healthy: !f.isHung(i)})
	}
	text := string(encode(doc))
	response.Body.Close()
	response.Body, response.ContentLength = io.NopCloser(strings.NewReader(text)), int64(len(text))
	response.Header.Set("Content-Length", strconv.Itoa(len(text)))
}

// hangingWriter calls await before it writes any part of a response, and writes no body before ready.
type hangingWriter struct {
	http.ResponseWriter
	ready time.Time
	await func()
}

func (w *hangingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *hangingWriter) WriteHeader(status int) {
	w.await()
	w.ResponseWriter.WriteHeader(status)
}

func (w *hangingWriter) Write(p []byte) (int, error) {
	if left := time.Until(w.ready); left > 0 {
		_ = http.NewResponseController(w).Flush() // Write reports a broken connection
		time.Sleep(left)
	}
	w.await()
	return w.ResponseWriter.Write(p)
}
