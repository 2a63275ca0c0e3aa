package client

import (
	"context"
	"errors"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"trivet/client/internal/routebody"
)

var errNotOwner = errors.New("the instance does not own the partition")

// forwarding is one attempt to proxy a request to the partition's owner. It changes the request and the
// response as little as possible.
type forwarding struct {
	*routing
	owner poolOwner
	// streamed is the request body if it is streamed, and nil if it is buffered.
	streamed *routebody.Stream
	// decided is set by whichever happens first: accepting the response or abandoning the wait for it.
	decided atomic.Bool
	// made is set once ReverseProxy has built the outgoing request.
	made bool
	// response is set once the owner's response is accepted.
	response *http.Response
}

// forward sends the request to the owner. It returns false if the request should be tried again.
func (t *routing) forward(owner poolOwner) bool {
	if t.body == nil {
		var err error
		if t.body, err = routebody.Read(t.r); err != nil {
			routebody.Reject(t.w, err)
			return true
		}
	}
	f := &forwarding{routing: t, owner: owner}
	err := f.exchange()
	switch {
	case err == nil:
	case f.streamed != nil && f.streamed.Err() != nil:
		routebody.Reject(t.w, f.streamed.Err())
	case !f.made:
		http.Error(t.w, "the request cannot be forwarded: "+err.Error(), http.StatusBadRequest)
	case f.response != nil && f.response.Body == nil:
		// The caller disconnected during an upgrade. ReverseProxy has taken over both connections and closes
		// them.
	case f.response != nil:
		// The upgrade failed before that takeover, and ReverseProxy leaves the owner's connection open.
		_ = f.response.Body.Close()
		http.Error(t.w, "the connection could not be upgraded: "+err.Error(), http.StatusBadGateway)
	case t.mayRepeat(err):
		return false
	default:
		http.Error(t.w, "connection to the partition owner failed", http.StatusBadGateway)
	}
	return true
}

// exchange sends the request and relays the response. It writes no error response: if it returns an error,
// responding is left to the caller.
func (f *forwarding) exchange() (failed error) {
	ctx, cancel := context.WithCancelCause(f.r.Context())
	defer cancel(nil)
	request := f.body.Attach(f.r).WithContext(ctx)
	proxy := &httputil.ReverseProxy{
		Transport:      f.transport,
		Rewrite:        f.rewrite,
		ModifyResponse: f.accept,
		ErrorHandler:   func(_ http.ResponseWriter, _ *http.Request, err error) { failed = err },
	}
	if f.owner.leaving {
		proxy.Transport = f.fresh
	}
	switch {
	case !f.body.Buffered():
		request, f.streamed = routebody.StartStream(request)
		proxy.FlushInterval = -1 // the caller may wait for the response before sending the rest
	case isIdempotent(f.r):
		// Stop waiting for a hung owner once it loses the partition.
		f.m.mu.Lock()
		replaced := f.m.routes.replaced(f.owner.partition, f.owner.token)
		f.m.mu.Unlock()
		go abandonOn(ctx, replaced, &f.decided, func() { cancel(errNotOwner) })
	}
	proxy.ServeHTTP(f.w, request)
	return failed
}

// rewrite builds the outgoing request.
func (f *forwarding) rewrite(p *httputil.ProxyRequest) {
	f.made = true
	p.Out.URL = targetAsSent(p.In)
	p.Out.URL.Scheme, p.Out.URL.Host = "http", f.owner.address
	p.Out.Host = p.In.Host
	p.Out.Header["X-Forwarded-For"] = p.In.Header["X-Forwarded-For"]
	p.SetXForwarded()
	// Preserve the load balancer's forwarding headers.
	for _, name := range []string{"Forwarded", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		if said := p.In.Header[name]; len(said) > 0 {
			p.Out.Header[name] = said
		}
	}
	p.Out.Header.Set(routeHeader, strconv.FormatUint(f.owner.token, 10))
	if p.Out.Header.Get(ownerHeader) != "" { // replace the load balancer's header, whose token may belong to another owner
		p.Out.Header.Set(ownerHeader, ownerHeaderValue(f.m.p.name, f.owner.partition, f.owner.token))
	}
	if len(p.Out.Trailer) > 0 && p.Out.Body != nil {
		// HTTP/1 trailers require chunked encoding, but an HTTP/2 caller may also have sent a length.
		p.Out.ContentLength, p.Out.TransferEncoding = -1, []string{"chunked"}
	}
	// The caller of a buffered body already got its "100 Continue". For a streamed body, forward Expect in
	// lower case, so that the transport ignores it and routebody.Stream does the waiting.
	p.Out.Header.Del("Expect")
	if f.streamed != nil {
		p.Out.Header["expect"] = p.In.Header["Expect"]
		f.streamed.TrailerOut = p.Out.Trailer
	}
}

// targetAsSent returns the path and query exactly as the caller sent them. r.URL may differ: net/url normalizes
// some paths, and middleware may have rewritten it, as it will again at the owner.
func targetAsSent(r *http.Request) *url.URL {
	u, err := url.ParseRequestURI(r.RequestURI)
	if err != nil || u.Opaque != "" { // not a server request, or a CONNECT
		own := *r.URL
		return &own
	}
	// Opaque is sent verbatim unless it starts with two slashes. Only HTTP/2 requests can contain spaces.
	path, _, _ := strings.Cut(r.RequestURI, "?")
	if strings.HasPrefix(path, "/") && !strings.HasPrefix(path, "//") && !strings.Contains(path, " ") {
		u.Opaque = path
	}
	u.RawQuery = strings.ReplaceAll(u.RawQuery, " ", "%20")
	return u
}

// accept prepares to relay the owner's response, or rejects it with errNotOwner.
func (f *forwarding) accept(a *http.Response) error {
	refused := a.StatusCode == http.StatusMisdirectedRequest && a.Header.Get(notOwnerHeader) != ""
	if refused || !f.decided.CompareAndSwap(false, true) {
		return errNotOwner
	}
	f.response = a
	header := f.w.Header()
	if a.StatusCode == http.StatusSwitchingProtocols {
		delete(header, "Connection")
		return nil
	}
	// Middleware around Route has run on both instances. If both set a header, the owner's value wins.
	for name, values := range a.Header {
		switch name {
		case "Content-Encoding": // keep both: the body is encoded twice
		case "Set-Cookie": // keep local cookies unless the owner repeats them
			header[name] = slices.DeleteFunc(slices.Clone(header[name]), func(v string) bool { return slices.Contains(values, v) })
		default:
			delete(header, name)
		}
	}
	if len(header["Content-Type"])+len(a.Header["Content-Type"]) == 0 {
		header["Content-Type"] = nil // or net/http would guess one
	}
	f.m.closeIfLeaving(f.w) // ReverseProxy clears the header after a 1xx response
	if f.streamed != nil {
		f.streamed.OnResponse(f.w, f.r)
	}
	return nil
}

// mayRepeat reports whether the request can be sent again after this failure.
func (t *routing) mayRepeat(failed error) bool {
	harmless := errors.Is(failed, errNotOwner) || isIdempotent(t.r)
	return t.r.Context().Err() == nil && (isDialError(failed) || harmless && t.body.Buffered())
}

func isIdempotent(r *http.Request) bool {
	switch r.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions:
		return true
	}
	return r.Header.Get("Idempotency-Key") != ""
}

// abandonOn calls abandon if replaced is closed before ctx is done and before decided is set.
func abandonOn(ctx context.Context, replaced <-chan struct{}, decided *atomic.Bool, abandon func()) {
	select {
	case <-replaced:
		if decided.CompareAndSwap(false, true) {
			abandon()
		}
	case <-ctx.Done():
	}
}
