package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
)

// JSONRequest is an HTTP API request for [Client.DoJSON].
type JSONRequest struct {
	// Method and Path select the route, such as POST /v1/txn. Path must be percent-encoded.
	Method, Path string
	// Query must not contain timeout, which the client sets.
	Query url.Values
	// Body is a JSON document, or nil.
	Body []byte
	// IdempotencyKey, if set, deduplicates retries as [WithIdempotencyKey] does. The route must support it.
	IdempotencyKey string
	// Idempotent declares that applying the request twice has the same effect as applying it once.
	Idempotent bool
}

// DoJSON sends a request with the client's failover and retries, and returns the JSON response
// unchanged. A write whose outcome is unknown is retried only if it is idempotent or has an
// idempotency key.
//
// DoJSON is for tools that pass documents through; other programs should use the typed methods.
// A [Cache] treats its writes as those of another client.
func (c *Client) DoJSON(ctx context.Context, req JSONRequest) (json.RawMessage, error) {
	r := &request{method: req.Method, path: req.Path, body: req.Body, write: req.Method != http.MethodGet, idempotent: req.Idempotent}
	if r.write && r.idempotent {
		// Membership changes can be slow, so detect a hung member with health checks.
		r.nodeTimeout, r.checkInterval = maxServerTimeout, maxCheckPause
	}
	if len(req.Body) > 0 {
		r.contentType = jsonType
	}
	if query := req.Query.Encode(); query != "" {
		r.query = queryOf{query}
	}
	if req.IdempotencyKey != "" {
		if e := r.identify([]IdempotencyOption{WithIdempotencyKey(req.IdempotencyKey)}); e != nil {
			return nil, e
		}
	}
	var doc json.RawMessage
	r.decode = func(a *response) error {
		doc = a.body
		return decodeJSON(a, new(struct{}))
	}
	if err := c.do(ctx, r); err != nil {
		return nil, err
	}
	return doc, nil
}
