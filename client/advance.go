package client

import (
	"context"
	"fmt"
	"net/http"
)

// AdvanceRevision raises the cluster's revision and fencing tokens to the wall clock in Unix
// microseconds, and returns the new revision. Use it before
// importing data from a system whose revisions callers may still hold. It requires admin permission.
//
// Keys are unchanged, but all history is compacted, so open watches end with ErrCompacted or
// resynchronize. The error is ErrBadRequest if atLeast is ahead of the clock.
func (c *Client) AdvanceRevision(ctx context.Context, atLeast uint64) (revision uint64, err error) {
	const op = "advance the revision"
	r := &request{op: op, method: http.MethodPost, path: advancePath, write: true, wantsSession: true, kind: otherCall, key: op}
	r.contentType, r.body = jsonType, fmt.Appendf(nil, "{\"at_least\":%d}\n", atLeast)
	var doc struct {
		Revision uint64 `json:"revision"`
	}
	r.decode = func(a *response) error {
		if err := decodeJSON(a, &doc); err != nil {
			return err
		}
		if doc.Revision == 0 {
			return missing("revision")
		}
		return nil
	}
	if err := c.do(ctx, r); err != nil {
		return 0, err
	}
	return doc.Revision, nil
}
