package httpapi

import (
	"net/http"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/units"
	"trivet/store"
	"trivet/trivetpb"
)

// streamRange writes the range as NDJSON: one item on each line, and a common prefix as
// {"prefix":…}. All lines belong to the revision in Trivet-Revision.
//
// The header Trivet-Items has the number of lines. A complete stream ends with the last chunk of
// HTTP. But behind a proxy that speaks HTTP/1.0, a complete stream looks like one whose connection
// was cut, and only the number of lines shows the difference. If the stream must end early, because
// the node stops or is overloaded, or StreamTimeout is over, its last line is
//
//	{"type":"error","problem":{…}}
//
// If the caller does not accept a chunk within WriteTimeout, the connection is cut.
func (c *call) streamRange(v *store.View, rq *rangeQuery) {
	opened := time.Now()
	c.header()
	c.setNumber("Trivet-Items", rq.lines(v))
	c.set("Content-Type", ndjsonType)
	c.writeHead(http.StatusOK)
	if c.r.Method == http.MethodHead {
		return
	}
	end := opened.Add(c.srv.cfg.StreamTimeout)
	flusher, _ := c.w.(http.Flusher)
	doc := c.newDocument(ndjsonType)
	defer doc.end()
	lines := 0
	rq.walk(v, func(it store.Item, prefix []byte) bool {
		if rq.limit > 0 && lines == rq.limit {
			return false
		}
		lines++
		if prefix == nil {
			if doc.appendItem(it, c.valueForm.unless(rq.keysOnly)); doc.err != nil {
				return false
			}
			if rq.expiry && it.Lease != 0 {
				doc.buf.b = insertExpiry(doc.buf.b, v.ExpiresAtMS(it.Lease, uint64(opened.UnixMilli())), v.RenewableTTLMS(it.Lease))
			}
		} else {
			doc.buf.b = appendPrefix(doc.buf.b, prefix)
		}
		doc.buf.b = append(doc.buf.b, '\n')
		if !doc.full() {
			return true
		}
		doc.flush()
		if flusher != nil && doc.err == nil {
			c.stopMeter()
			flusher.Flush()
			c.startMeter()
		}
		if p := c.streamEnds(end); p != nil {
			doc.buf.b = appendErrorLine(doc.buf.b, p)
			return false
		}
		return doc.err == nil
	})
}

// insertExpiry adds expires_at and ttl to the object at the end of b, unless the time is 0.
func insertExpiry(b []byte, unixMS, ttlMS uint64) []byte {
	if unixMS == 0 {
		return b
	}
	b = appendText(append(b[:len(b)-1], ','), "expires_at", units.FormatDeadline(unixMS))
	return append(appendDuration(b, `,"ttl":`, ttlMS), '}')
}

// appendErrorLine appends the last line of a stream that ends early.
func appendErrorLine(b []byte, p *trivetpb.Problem) []byte {
	return append(appendProblem(append(b, `{"type":"error","problem":`...), p), '}', '\n')
}

// streamEnds returns the reason why a stream must end early, nil if there is none.
func (c *call) streamEnds(end time.Time) *trivetpb.Problem {
	select {
	case <-c.srv.stopping:
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
	default:
	}
	if time.Now().After(end) {
		return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "the stream took longer than " + c.srv.cfg.StreamTimeout.String()}
	}
	return nil
}

// appendPrefix appends a common prefix as an object of a stream.
func appendPrefix(b, prefix []byte) []byte {
	return strictjson.EscapeLineBreaks(append(strictjson.AppendBytes(append(b, '{'), "prefix", prefix), '}'), len(b))
}
