package client

import (
	"bytes"
	"io"
	"net/http"
)

// routeKeptBody is the longest body that is kept to be sent again.
const routeKeptBody = 256 << 10

// routedBody is the body of a request that is forwarded, perhaps to several instances in turn. It is
// either kept or streamed.
type routedBody struct {
	// head is all of a kept body. Of a streamed one it is what was read to find out its length.
	head []byte
	// rest is what follows head; nil if the body is kept.
	rest io.Reader
}

// mayBeStreamed reports whether the instance that has forwarded r may be unable to send it again.
func mayBeStreamed(r *http.Request) bool {
	return r.ContentLength > routeKeptBody || r.ContentLength < 0
}

// readRoutedBody reads the request's body if it is short.
func readRoutedBody(r *http.Request) (*routedBody, error) {
	// To read would say "100 Continue", and only the owner knows whether it wants a long body.
	if r.ContentLength > routeKeptBody || r.ContentLength < 0 && r.Header.Get("Expect") != "" {
		return &routedBody{rest: r.Body}, nil
	}
	head, err := io.ReadAll(io.LimitReader(r.Body, routeKeptBody+1))
	if len(head) <= routeKeptBody {
		return &routedBody{head: head}, err
	}
	return &routedBody{head: head, rest: r.Body}, err
}

func (b *routedBody) kept() bool { return b.rest == nil }

// in returns a copy of r that has the body from its beginning. For a streamed body that holds only
// as long as no such copy was read.
func (b *routedBody) in(r *http.Request) *http.Request {
	r = r.WithContext(r.Context())
	if !b.kept() {
		r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(b.head), b.rest))
		return r
	}
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.head)), nil }
	r.Body, _ = r.GetBody()
	return r
}
