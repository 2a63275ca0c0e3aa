package httpapi

import (
	"net/http"
	"strconv"

	"trivet/httpapi/internal/encode"
	"trivet/internal/trivetpb"
)

// retryAfter is the Retry-After of 429 and 503, in seconds. It is the smallest positive value, because
// elections and overloads are usually shorter.
const retryAfter = "1"

const problemType = "application/problem+json"

// writeProblem sends every error of the API. Headers that the handler has set are kept (Allow,
// Trivet-Consistency). HEAD gets no body.
func (c *call) writeProblem(p *trivetpb.Problem) {
	status := p.Cause().Info().Status
	c.cacheable = false
	c.header()
	switch status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		c.set("Retry-After", retryAfter)
	}
	c.set("Content-Type", problemType)
	// The handler may have set this before it failed.
	c.unset("Etag")

	buf := encode.TakeBuffer()
	defer buf.Release()
	buf.B = encode.AppendProblem(buf.B, p)
	buf.B = append(buf.B, '\n')
	c.set("Content-Length", strconv.Itoa(len(buf.B)))
	c.writeHead(status)
	c.write(buf.B)
}
