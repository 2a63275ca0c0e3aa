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

// forwarding is one attempt to have a request served by another instance. The owner is to get the
// request, and the caller the answer, as if nobody were between them.
type forwarding struct {
	*routing
	owner poolOwner
	// streamed is nil if the body is kept.
	streamed *routebody.Stream
	// Either the answer begins or the wait for it is given up, whichever sets decided first.
	decided atomic.Bool
	// made says that ReverseProxy has come as far as making the request for the owner.
	made bool
	// answer is the owner's, once it is accepted.
	answer *http.Response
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
	case f.answer != nil && f.answer.Body == nil:
		// The caller has gone during an upgrade. ReverseProxy has taken both connections, and closes them.
	case f.answer != nil:
		// An upgrade has failed before that, and ReverseProxy leaves the owner's connection open.
		_ = f.answer.Body.Close()
		http.Error(t.w, "the connection could not be upgraded: "+err.Error(), http.StatusBadGateway)
	case t.mayRepeat(err):
		return false
	default:
		http.Error(t.w, "connection to the partition owner failed", http.StatusBadGateway)
	}
	return true
}

// exchange sends the request and passes the answer on. After an error, no answer has been written.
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
		proxy.FlushInterval = -1 // the caller may wait for the answer before it sends the rest
	case isIdempotent(f.r):
		// If the owner hangs, the request waits only as long as that instance owns the partition.
		f.m.mu.Lock()
		replaced := f.m.routes.replaced(f.owner.partition, f.owner.token)
		f.m.mu.Unlock()
		go abandonOn(ctx, replaced, &f.decided, func() { cancel(errNotOwner) })
	}
	proxy.ServeHTTP(f.w, request)
	return failed
}

// rewrite makes the request that goes to the owner.
func (f *forwarding) rewrite(p *httputil.ProxyRequest) {
	f.made = true
	p.Out.URL = targetAsSent(p.In)
	p.Out.URL.Scheme, p.Out.URL.Host = "http", f.owner.address
	p.Out.Host = p.In.Host
	p.Out.Header["X-Forwarded-For"] = p.In.Header["X-Forwarded-For"]
	p.SetXForwarded()
	// Keep what the load balancer has said about the caller.
	for _, name := range []string{"Forwarded", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		if said := p.In.Header[name]; len(said) > 0 {
			p.Out.Header[name] = said
		}
	}
	p.Out.Header.Set(routeHeader, strconv.FormatUint(f.owner.token, 10))
	if p.Out.Header.Get(ownerHeader) != "" { // the load balancer's token may be another instance's
		p.Out.Header.Set(ownerHeader, ownerHeaderValue(f.m.p.name, f.owner.partition, f.owner.token))
	}
	if len(p.Out.Trailer) > 0 && p.Out.Body != nil {
		// HTTP/1 has trailers only behind chunks; a caller over HTTP/2 may have given a length too.
		p.Out.ContentLength, p.Out.TransferEncoding = -1, []string{"chunked"}
	}
	// The caller of a kept body has had its "100 Continue". For a streamed one the owner is asked,
	// in lower case, so that the transport leaves the waiting to routebody.Stream.
	p.Out.Header.Del("Expect")
	if f.streamed != nil {
		p.Out.Header["expect"] = p.In.Header["Expect"]
		f.streamed.TrailerOut = p.Out.Trailer
	}
}

// targetAsSent returns the path and query that the caller wrote. r.URL may have others: handlers around
// Route change it, as they will again at the owner, and net/url spells some paths in its own way.
func targetAsSent(r *http.Request) *url.URL {
	u, err := url.ParseRequestURI(r.RequestURI)
	if err != nil || u.Opaque != "" { // the request is not a server's, or is a CONNECT to a host
		own := *r.URL
		return &own
	}
	// Opaque is sent as it is, unless it begins with two slashes. Only HTTP/2 lets spaces through.
	path, _, _ := strings.Cut(r.RequestURI, "?")
	if strings.HasPrefix(path, "/") && !strings.HasPrefix(path, "//") && !strings.Contains(path, " ") {
		u.Opaque = path
	}
	u.RawQuery = strings.ReplaceAll(u.RawQuery, " ", "%20")
	return u
}

// accept prepares for passing the owner's answer on, or keeps it back with an error.
func (f *forwarding) accept(a *http.Response) error {
	refused := a.StatusCode == http.StatusMisdirectedRequest && a.Header.Get(notOwnerHeader) != ""
	if refused || !f.decided.CompareAndSwap(false, true) {
		return errNotOwner
	}
	f.answer = a
	header := f.w.Header()
	if a.StatusCode == http.StatusSwitchingProtocols {
		delete(header, "Connection")
		return nil
	}
	// Handlers around Route have run at both instances. Where both have set a header, the owner's counts.
	for name, values := range a.Header {
		switch name {
		case "Content-Encoding": // what both encode is encoded twice
		case "Set-Cookie": // the owner may have been told of a cookie that was made here
			header[name] = slices.DeleteFunc(slices.Clone(header[name]), func(v string) bool { return slices.Contains(values, v) })
		default:
			delete(header, name)
		}
	}
	if len(header["Content-Type"])+len(a.Header["Content-Type"]) == 0 {
		header["Content-Type"] = nil // or net/http would guess one
	}
	f.m.closeIfLeaving(f.w) // ReverseProxy clears the header after an answer of 1xx
	if f.streamed != nil {
		f.streamed.OnResponse(f.w, f.r, a.StatusCode)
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
