package httpapi

import (
	"io"
	"net/http"
	"slices"

	"trivet/httpapi/internal/listen"
	"trivet/internal/trivetpb"
)

// reject responds with a problem.
//
// An HTTP/1 server normally reads the rest of the body before it responds, so a slow uploader without a
// valid token would keep a proxy waiting. Such a caller gets the response first, and its body is discarded
// afterwards. Closing the connection instead would reset a caller, or a proxy, that sends before it reads.
func (c *call) reject(p *trivetpb.Problem) {
	anonymous := c.caller == nil && c.srv.cfg.RequireToken || p.Code == trivetpb.Code_UNAUTHENTICATED
	if !anonymous || !c.awaitsBody() {
		c.writeProblem(p)
		return
	}
	w := http.NewResponseController(c.w)
	_ = w.EnableFullDuplex() // both HTTP/1 servers support it
	c.writeProblem(p)
	if slices.Contains(c.fields, listen.Field{Name: "Connection", Value: "close"}) || w.Flush() != nil {
		return
	}
	if _, err := io.CopyN(io.Discard, c.r.Body, listen.LingerBodyBytes+1); err != io.EOF {
		panic(http.ErrAbortHandler) // the rest of the body must not be taken for a request
	}
}

// awaitsBody reports whether the request has an HTTP/1 body that is worth discarding to keep the connection.
// For a longer one, or one that the caller has only announced with Expect: 100-continue, net/http responds at
// once and closes.
func (c *call) awaitsBody() bool {
	length := c.r.ContentLength
	return c.conn != nil && c.r.ProtoMajor == 1 && length != 0 && length <= listen.LingerBodyBytes && c.r.Header.Get("Expect") == ""
}
