package conformance

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
)

// throttledBytes is the size of the largest response that the fault "throttle" lets pass.
const throttledBytes = 256 << 10

// proxy is between the clients of one rule and the member. It forwards every request that no fault matches.
type proxy struct {
	*httptest.Server
	forward *httputil.ReverseProxy
	target  atomic.Pointer[url.URL]

	mu     sync.Mutex
	faults []*fault
	// added also has the faults that have ended.
	added []*fault
}

// fault is what the proxy does with some requests. README.md describes the fields.
type fault struct {
	Match       string
	Skip, Times int
	Do          string
	Status      int
	Headers     map[string]string
	Body        any

	proxy   *proxy
	pattern *regexp.Regexp
	ended   chan struct{}
	// These are guarded by proxy.mu.
	seen  int
	acted bool
}

func startProxy(ctx context.Context, member string) *proxy {
	quiet := log.New(io.Discard, "", 0)
	p := new(proxy)
	p.leadTo(member)
	p.forward = &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(p.target.Load()) }, ErrorLog: quiet}
	p.Server = httptest.NewUnstartedServer(p)
	p.Config.ErrorLog, p.Config.Protocols = quiet, new(http.Protocols)
	p.Config.Protocols.SetHTTP1(true)
	p.Config.Protocols.SetUnencryptedHTTP2(true)
	p.Config.BaseContext = func(net.Listener) context.Context { return ctx }
	p.Start()
	return p
}

// leadTo makes the proxy forward later requests to the member at a URL.
func (p *proxy) leadTo(member string) {
	target, _ := url.Parse(member)
	p.target.Store(target)
}

func (p *proxy) add(fields object) (*fault, error) {
	f := &fault{proxy: p, ended: make(chan struct{})}
	if err := decodeStrictly(fields, f); err != nil {
		return nil, err
	}
	if !slices.Contains([]string{"count", "respond", "cut", "lose", "hold", "throttle"}, f.Do) {
		return nil, fmt.Errorf("a fault cannot do %q", f.Do)
	}
	f.pattern = regexp.MustCompile("(?s)" + f.Match)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults, p.added = append(p.faults, f), append(p.added, f)
	return f, nil
}

func (p *proxy) count(f *fault) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return f.seen
}

// idleFault returns an error if a fault has acted on no request, because its rule has then tested nothing.
func (p *proxy) idleFault() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.added {
		if f.Do != "count" && !f.acted {
			return fmt.Errorf("the fault %q for %q has acted on no request", f.Do, f.Match)
		}
	}
	return nil
}

// end removes a fault, and forwards the requests that it holds.
func (p *proxy) end(f *fault) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults = slices.DeleteFunc(p.faults, func(other *fault) bool { return other == f })
	close(f.ended)
}

// faultOf counts a request for each fault that matches it, and returns the first that acts on it.
func (p *proxy) faultOf(r *http.Request) *fault {
	body, _ := io.ReadAll(r.Body) // the member refuses a truncated one
	r.Body = io.NopCloser(bytes.NewReader(body))
	target, _ := url.PathUnescape(r.RequestURI)
	text := bytes.NewBufferString(r.Method + " " + target + "\n")
	_ = r.Header.Write(text)
	text.Write(body)

	p.mu.Lock()
	defer p.mu.Unlock()
	first := &fault{Do: "count"}
	for _, f := range p.faults {
		if !f.pattern.Match(text.Bytes()) {
			continue
		}
		if f.seen++; first.Do == "count" && f.seen > f.Skip && (f.Times == 0 || f.seen <= f.Skip+f.Times) {
			first = f
		}
	}
	first.acted = true
	return first
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch f := p.faultOf(r); f.Do {
	case "respond":
		body, isText := f.Body.(string)
		if !isText {
			body = string(encode(f.Body))
			w.Header().Set("Content-Type", "application/json")
			if f.Status >= http.StatusBadRequest {
				w.Header().Set("Content-Type", "application/problem+json")
			}
		}
		for name, value := range f.Headers {
			w.Header().Set(name, value)
		}
		w.WriteHeader(f.Status)
		_, _ = io.WriteString(w, body)
		return
	case "lose":
		p.forward.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	case "cut":
		panic(http.ErrAbortHandler)
	case "hold":
		f.awaitEnd(r)
	case "throttle":
		response := httptest.NewRecorder()
		p.forward.ServeHTTP(response, r)
		if response.Body.Len() > throttledBytes {
			f.awaitEnd(r)
		}
		maps.Copy(w.Header(), response.Header())
		w.WriteHeader(response.Code)
		_, _ = response.Body.WriteTo(w)
		return
	}
	p.forward.ServeHTTP(w, r)
}

// awaitEnd waits until the fault ends. It aborts the request if its client leaves first.
func (f *fault) awaitEnd(r *http.Request) {
	select {
	case <-f.ended:
	case <-r.Context().Done():
		panic(http.ErrAbortHandler)
	}
}
