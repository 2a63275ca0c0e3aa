package httpapi

import (
	"net/http"
	"time"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// streamRange writes the range as NDJSON: one item on each line, and a common prefix as {"prefix":…}. All lines
// belong to the revision in Trivet-Revision.
//
// The header Trivet-Items has the number of lines. A complete stream ends with the last chunk of HTTP. But
// behind a proxy that speaks HTTP/1.0, a complete stream looks like one whose connection was cut, and only the
// number of lines shows the difference. If the stream must end early, because the member stops or is
// overloaded, or StreamTimeout is over, its last line is
//
//	{"type":"error","problem":{…}}
//
// If the caller does not accept a chunk within WriteTimeout, the connection is cut.
func streamRange(c *call, v *store.View, rq *request.Range) *trivetpb.Problem {
	opened, openedMS := time.Now(), c.srv.gate.LatestMS()
	total, p := countLines(c, v, rq)
	if p != nil {
		return p
	}
	c.header()
	c.setNumber("Trivet-Items", total)
	c.set("Content-Type", media.NDJSON)
	c.writeHead(http.StatusOK)
	if c.r.Method == http.MethodHead {
		return nil
	}
	end := opened.Add(c.srv.cfg.StreamTimeout)
	flusher, _ := c.w.(http.Flusher)
	doc := c.newDocument(media.NDJSON)
	defer doc.end()
	endsEarly := func() bool {
		p := c.srv.streamEnds(end)
		if p != nil {
			doc.Buf.B = encode.AppendErrorLine(doc.Buf.B, p)
		}
		return p != nil
	}
	if rq.Filter != nil { // a stream with few matches writes too rarely to notice that it must end
		rq.Filter.Proceed = func() bool {
			c.step()
			return c.r.Context().Err() == nil && !endsEarly()
		}
	}
	lines := uint64(0)
	rq.Walk(v, func(it store.Item, prefix []byte) bool {
		if lines == total {
			return false
		}
		if rq.Filter != nil && !rq.Filter.Matches(it.Key, it.Value) {
			return !rq.Filter.Abandoned()
		}
		lines++
		if prefix == nil {
			if doc.AppendItem(it, c.valueForm.Unless(rq.KeysOnly)); doc.err != nil {
				return false
			}
			if rq.Expiry && it.Lease != 0 {
				doc.Buf.B = encode.InsertExpiry(doc.Buf.B, v.ExpiresAtMS(it.Lease, openedMS), v.RenewableTTLMS(it.Lease), v.DeadlineMS(it.Lease))
			}
		} else {
			doc.Buf.B = encode.AppendPrefix(doc.Buf.B, prefix)
		}
		doc.Buf.B = append(doc.Buf.B, '\n')
		if !doc.full() {
			return true
		}
		doc.flush()
		if flusher != nil && doc.err == nil {
			c.stopMeter()
			flusher.Flush()
			c.startMeter()
		}
		return !endsEarly() && doc.err == nil
	})
	return nil
}

// countLines returns the number of lines in a stream. With conditions, that takes a scan, which the request's timeout
// bounds.
func countLines(c *call, v *store.View, rq *request.Range) (uint64, *trivetpb.Problem) {
	if rq.Filter == nil {
		return rq.Lines(v), nil
	}
	lines := uint64(0)
	rq.Filter.Proceed = c.proceed
	rq.Walk(v, func(it store.Item, _ []byte) bool {
		if !rq.Filter.Matches(it.Key, it.Value) {
			return !rq.Filter.Abandoned()
		}
		lines++
		return lines != uint64(rq.Limit)
	})
	c.noteExamined(rq.Filter.Examined())
	return lines, rq.Filter.Problem()
}

// streamEnds returns the reason why a stream must end early, nil if there is none.
func (s *Server) streamEnds(end time.Time) *trivetpb.Problem {
	select {
	case <-s.stopping:
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
	default:
	}
	if time.Now().After(end) {
		return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "the stream took longer than " + s.cfg.StreamTimeout.String()}
	}
	return nil
}
