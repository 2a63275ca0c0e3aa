package httpapi

import (
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
)

// getRange serves GET /v1/kv: one page, or the whole range as a stream.
func (s *Server) getRange(c *call) *trivetpb.Problem {
	mediaType := media.Negotiate(c.r.Header, media.JSON, media.NDJSON, media.Protobuf)
	stream := mediaType == media.NDJSON
	rq, p := request.ParseRange(&c.query, stream)
	if p != nil {
		return p
	}
	if rq.Usage && mediaType != media.JSON {
		return request.Invalid("usage requires a page in JSON: send Accept: %s", media.JSON)
	}
	ranges := rq.Selected()
	if p := c.mayReadAll(ranges); p != nil {
		return p
	}
	v, p := c.viewFor(readingAll(ranges), rq.Freshness, rq.Revision)
	if p != nil {
		return p
	}
	defer v.Close()
	if p := c.mayReadAll(ranges); p != nil {
		return p
	}
	if p := rq.TooLargeToCheck(v); p != nil {
		return p
	}
	c.set("Vary", "Accept")
	switch {
	case stream:
		return streamRange(c, v, &rq)
	case rq.Filter != nil:
		return filterRange(c, v, &rq, mediaType)
	case mediaType == media.Protobuf:
		doc := c.newDocument(media.Protobuf)
		doc.ProtoPage(v, &rq)
		doc.end()
	default:
		if rq.Delimiter != nil { // the common prefixes are held in memory until the items are written
			if p := c.reserveResults(int64(rq.Limit) * prefixEntryBytes); p != nil {
				return p
			}
		}
		doc := c.newDocument(media.JSON)
		scanned := 0
		doc.Page(v, &rq, func() bool {
			if scanned++; scanned%keysPerStep == 0 && !c.proceed() {
				doc.err = &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "the scan did not finish in time: use a longer timeout"}
			}
			return doc.err == nil
		})
		doc.end()
	}
	return nil
}

func (c *call) mayReadAll(ranges []*trivetpb.KeyRange) *trivetpb.Problem {
	for _, keys := range ranges {
		if p := c.mayReadRange(keys); p != nil {
			return p
		}
	}
	return nil
}

// readingAll is gate.Reading for several ranges.
func readingAll(ranges []*trivetpb.KeyRange) *trivetpb.Op {
	txn := &trivetpb.TxnOp{}
	for _, keys := range ranges {
		txn.Then = append(txn.Then, gate.Reading(keys))
	}
	return &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: txn}}
}

// keysPerStep is the number of keys that a request for the usage scans before it lets other requests run.
const keysPerStep = 4096

// prefixEntryBytes is the memory for a common prefix in a growing slice. It points into a key.
const prefixEntryBytes = 32

// deleteRange serves DELETE /v1/kv.
func (s *Server) deleteRange(c *call) *trivetpb.Problem {
	keys, p := request.DeleteRange(&c.query, c.r.Header)
	if p != nil {
		return p
	}
	return c.writeOp(&trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: keys}}})
}
