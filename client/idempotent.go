package client

import (
	"context"
	"net/http"
	"strconv"

	"trivet/internal/trivetpb"
)

// Put, Delete, DeleteRange, Add and Txn with an idempotency key are sent unbatched, and get a JSON response.
//
// Another process, using another release of this client, may retry such a write with the same key. Members
// below feature level 8 do not recognize a single write as a duplicate of a batched one, so the request format
// must not change while those members are supported.
//
// LeaseRevoke, and a put whose value would fill a batch, use the same code without a key.

// putUnbatched is Put with an idempotency key, or with a large value.
func (c *Client) putUnbatched(ctx context.Context, key string, value []byte, p *params) (PutResult, error) {
	r := &request{
		op: "put " + quoteShort(key), method: http.MethodPut, path: keyPath(key), contentType: octetStream, body: value,
		wantsSession: true, kind: putCall, key: key,
	}
	if e := firstOf(checkKey(r.op, key), p.addLease(r.op, &r.query)); e != nil {
		return PutResult{}, e
	}
	var result PutResult
	r.decode = func(a *response) (err error) {
		var doc struct {
			Revision uint64 `json:"revision"`
			putJSON
		}
		if err = decodeJSON(a, &doc); err == nil {
			result, err = doc.result(doc.Revision)
			result.Replayed = a.replayed()
		}
		return err
	}
	if err := c.writeUnbatched(ctx, r, Key(key), p); err != nil {
		return PutResult{}, err
	}
	return result, nil
}

// deleteUnbatched is Delete with an idempotency key.
func (c *Client) deleteUnbatched(ctx context.Context, key string, p *params) (DeleteResult, error) {
	r := &request{op: "delete " + quoteShort(key), method: http.MethodDelete, path: keyPath(key)}
	if e := checkKey(r.op, key); e != nil {
		return DeleteResult{}, e
	}
	return c.sendDeletion(ctx, r, Key(key), p)
}

// deleteRangeUnbatched is DeleteRange with an idempotency key.
func (c *Client) deleteRangeUnbatched(ctx context.Context, keys KeyRange, p *params) (DeleteResult, error) {
	r := &request{op: "delete " + keys.String(), method: http.MethodDelete, path: kvPath}
	if e := keys.check(r.op, true); e != nil {
		return DeleteResult{}, e
	}
	keys.addTo(&r.query)
	if keys.kind == rangeAll {
		r.query.add("all", "true")
	}
	return c.sendDeletion(ctx, r, keys, p)
}

// sendDeletion sends a request that may delete any of keys, and decodes its result.
func (c *Client) sendDeletion(ctx context.Context, r *request, keys KeyRange, p *params) (DeleteResult, error) {
	var result DeleteResult
	r.decode = func(a *response) (err error) {
		var doc struct {
			Revision uint64 `json:"revision"`
			deleteJSON
		}
		if err = decodeJSON(a, &doc); err == nil {
			result, err = doc.result(doc.Revision)
			result.Replayed = a.replayed()
		}
		return err
	}
	if err := c.writeUnbatched(ctx, r, keys, p); err != nil {
		return DeleteResult{}, err
	}
	return result, nil
}

// addUnbatched is Add with an idempotency key.
func (c *Client) addUnbatched(ctx context.Context, key string, delta int64, p *params) (int64, error) {
	r := &request{op: "add to " + quoteShort(key), method: http.MethodPost, path: keyPath(key)}
	if e := checkKey(r.op, key); e != nil {
		return 0, e
	}
	r.query.add("add", strconv.FormatInt(delta, 10))
	var sum int64
	r.decode = func(a *response) (err error) {
		var doc addJSON
		if err = decodeJSON(a, &doc); err == nil {
			sum, err = doc.result()
		}
		return err
	}
	if err := c.writeUnbatched(ctx, r, Key(key), p); err != nil {
		return 0, err
	}
	return sum, nil
}

// writeUnbatched adds the write's options, except lease and TTL, and sends it. keys is the range that it may
// change.
func (c *Client) writeUnbatched(ctx context.Context, r *request, keys KeyRange, p *params) error {
	r.write, r.header = true, http.Header{}
	if e := r.addGuardsAndKey(p); e != nil {
		return e
	}
	p.condition.addTo(r.header)
	if p.prev {
		r.query.add("prev", "true")
	}
	if err := c.do(ctx, r); err != nil {
		return err
	}
	c.caches.wroteKeys(keys, r.timeline, r.revision)
	return nil
}

// commitUnbatched is Commit with an idempotency key.
func (t *Txn) commitUnbatched(ctx context.Context, write bool, p *params) (TxnResult, error) {
	r := &request{op: "txn", method: http.MethodPost, path: txnPath, contentType: jsonType, write: write}
	if e := firstOf(p.addFreshness(r.op, t.c.Revision(), &r.query), r.addGuardsAndKey(p)); e != nil {
		return TxnResult{}, e
	}
	var err error
	if r.body, err = t.encode(); err != nil {
		return TxnResult{}, refusal(r.op, trivetpb.Code_BAD_REQUEST, "%v", err)
	}
	var result TxnResult
	r.decode = func(a *response) (err error) {
		result, err = t.decode(a)
		result.Replayed = a.replayed()
		return err
	}
	r.noUpgradeWait = t.comparesTimes()
	if err := t.c.do(ctx, r); err != nil {
		return TxnResult{}, err
	}
	t.c.caches.wroteOps(t.branch(result.Succeeded), r.timeline, result.Revision)
	t.finishJobs(&result)
	return result, nil
}
