package client

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"trivet/internal/trivetpb"
)

// Compact discards the history before the given revision, which becomes the oldest readable one.
// Current items are not affected. The cluster compacts automatically; Compact frees the memory
// sooner. On a secured cluster it requires an admin token.
//
// Compact returns [ErrCompacted] if there is no history before the revision, and
// [ErrFutureRevision] if the revision does not exist yet.
func (c *Client) Compact(ctx context.Context, revision uint64, opts ...IdempotencyOption) error {
	op := "compact to revision " + strconv.FormatUint(revision, 10)
	if revision == 0 {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "Compact requires a revision of at least 1")
	}
	r := &request{op: op, method: http.MethodPost, path: compactPath, write: true, wantsSession: true, kind: otherCall, key: op}
	if e := r.identify(opts); e != nil {
		return e
	}
	r.contentType, r.body = jsonType, fmt.Appendf(nil, "{\"revision\":%d}\n", revision)
	r.decode = func(a *response) error {
		var doc struct {
			CompactRevision uint64 `json:"compact_revision"`
		}
		if err := decodeJSON(a, &doc); err != nil {
			return err
		}
		if doc.CompactRevision == 0 {
			return missing("compact_revision")
		}
		return nil
	}
	return c.do(ctx, r)
}
