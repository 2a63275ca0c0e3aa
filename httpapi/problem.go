package httpapi

import (
	"fmt"
	"net/http"
	"strconv"

	"trivet/httpapi/internal/strictjson"
	"trivet/trivetpb"
)

// retryAfter is the Retry-After of 429 and 503, in seconds. It is the smallest value that HTTP has,
// because an election and an overload usually last less.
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
	// The handler may have set this for an answer that it then gave up.
	c.unset("Etag")

	buf := takeBuffer()
	defer buf.release()
	buf.b = appendProblem(buf.b, p)
	buf.b = append(buf.b, '\n')
	c.set("Content-Length", strconv.Itoa(len(buf.b)))
	c.writeHead(status)
	c.write(buf.b)
}

// appendProblem appends the problem as JSON of RFC 9457. docs/http-api.md lists the members that a
// code has besides the standard ones.
func appendProblem(b []byte, p *trivetpb.Problem) []byte {
	return appendProblemAs(b, p, p.Cause().Info().Status)
}

// appendProblemAs is appendProblem with another status than that of the problem's code.
func appendProblemAs(b []byte, p *trivetpb.Problem, status int) []byte {
	info := p.Cause().Info()
	b = append(b, `{"type":"urn:trivet:problem:`...)
	b = append(b, info.Name...)
	b = append(b, `","title":`...)
	b = strictjson.AppendString(b, info.Title)
	b = append(b, `,"status":`...)
	b = strconv.AppendInt(b, int64(status), 10)
	if p.Detail != "" {
		b = append(b, `,"detail":`...)
		b = strictjson.AppendString(b, p.Detail)
	}
	b = append(b, `,"code":"`...)
	b = append(b, info.Name...)
	b = append(b, `","outcome":"`...)
	if p.Unknown {
		b = append(b, "unknown"...)
	} else {
		b = append(b, "not_applied"...)
	}
	b = append(b, `","retryable":`...)
	b = strconv.AppendBool(b, info.Retryable)
	if p.Operation != "" {
		b = appendText(append(b, ','), "operation", p.Operation)
	}
	if len(p.Key) > 0 {
		b = strictjson.AppendBytes(append(b, ','), "key", p.Key)
	}
	switch p.Cause() {
	case trivetpb.Code_PRECONDITION_FAILED:
		b = appendNumber(b, `,"mod_revision":`, p.ModRevision)
	case trivetpb.Code_COMPACTED:
		b = appendNumber(b, `,"compact_revision":`, p.CompactRevision)
		b = appendNumber(b, `,"revision":`, p.Revision)
	case trivetpb.Code_FUTURE_REVISION:
		b = appendNumber(b, `,"revision":`, p.Revision)
	case trivetpb.Code_TOO_LARGE, trivetpb.Code_HEADERS_TOO_LARGE:
		b = appendNumber(b, `,"limit":`, p.Limit)
	case trivetpb.Code_OUT_OF_BOUNDS:
		b = appendRemaining(appendCounter(append(b, ','), p.Value), p.RemainingMs)
	case trivetpb.Code_NOT_UNIQUE, trivetpb.Code_NOT_INDEXABLE:
		b = appendText(append(b, ','), "index", p.Index)
	case trivetpb.Code_LOCKED:
		if p.Holder != nil {
			b = append(b, `,"holder":`...)
			b = appendHolder(b, p.Holder)
		}
	}
	return append(b, '}')
}

// badRequest returns a problem that says in one sentence what is wrong with the request.
func badRequest(format string, args ...any) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: fmt.Sprintf(format, args...)}
}

// tooLarge returns the problem of a request that exceeds a limit.
func tooLarge(limit int, format string, args ...any) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_TOO_LARGE, Detail: fmt.Sprintf(format, args...), Limit: uint64(limit)}
}

// unsupportedMediaType returns the problem of a body whose type or encoding is not supported.
func unsupportedMediaType(format string, args ...any) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_UNSUPPORTED_MEDIA_TYPE, Detail: fmt.Sprintf(format, args...)}
}

// keyNotFound returns the problem of a get that finds nothing.
func keyNotFound() *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_KEY_NOT_FOUND}
}

// checkKey checks the length of a key.
func checkKey(key string) *trivetpb.Problem {
	switch {
	case key == "":
		return &trivetpb.Problem{Code: trivetpb.Code_BAD_KEY, Detail: "the key is empty"}
	case len(key) > maxKeyBytes:
		return &trivetpb.Problem{Code: trivetpb.Code_BAD_KEY,
			Detail: fmt.Sprintf("the key has %d bytes; the maximum is %d", len(key), maxKeyBytes)}
	}
	return nil
}
