package client

import (
	"context"
	"net/http"
)

// putUnbatched is Put in a request of its own, for a value that would fill a batch or exceed a member's limit on
// batches, and for an idempotency key, which applies to a whole request.
func (c *Client) putUnbatched(ctx context.Context, key string, value []byte, p *params) (PutResult, error) {
	r := &request{
		op: "put " + quoteShort(key), method: http.MethodPut, path: keyPath(key), header: http.Header{}, contentType: octetStream, body: value,
		write: true, wantsSession: true, kind: putCall, key: key,
	}
	if e := firstOf(checkKey(r.op, key), p.addLease(r.op, &r.query), r.addGuardsAndKey(p)); e != nil {
		return PutResult{}, e
	}
	p.condition.addTo(r.header)
	if p.prev {
		r.query.add("prev", "true")
	}
	var result PutResult
	r.decode = func(a *response) (err error) {
		result, err = decodePut(a)
		return err
	}
	if err := c.do(ctx, r); err != nil {
		return PutResult{}, err
	}
	c.caches.wroteKeys(Key(key), r.timeline, r.revision)
	return result, nil
}

func decodePut(a *response) (PutResult, error) {
	var doc struct {
		Revision, Version uint64
		Created           bool
		Prev              *itemJSON
	}
	if err := decodeJSON(a, &doc); err != nil {
		return PutResult{}, err
	}
	if doc.Revision == 0 || doc.Version == 0 {
		return PutResult{}, missing("revision or version")
	}
	result := PutResult{Revision: doc.Revision, Version: doc.Version, Created: doc.Created, Replayed: a.replayed()}
	if doc.Prev == nil {
		return result, nil
	}
	prev, err := doc.Prev.item()
	result.Prev = &prev
	return result, err
}
