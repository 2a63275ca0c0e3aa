package client

import (
	"context"
	"net/http"
)

// Freed counts what [Client.Free] has released.
type Freed struct {
	Sessions  int `json:"sessions"`
	LockWaits int `json:"lock_waits"`
	Leases    int `json:"leases"`
	// Deleted is the number of keys that were attached to the leases.
	Deleted int `json:"deleted"`
}

// FreeRequest selects what [Client.Free] releases.
type FreeRequest struct {
	// Name is the token name whose resources are released. It may be the name of tokens that no longer exist.
	Name string `json:"name"`
	// Leases also cancels the name's lock waits and revokes its leases, which deletes their keys,
	// releases its locks, and removes its pool instances and follower entries.
	Leases bool `json:"leases"`
}

// Free closes all sessions of a token name, which discards their retained responses. It requires
// admin permission. It works in batches, so after an error it returns the counts so far and can be
// called again.
func (c *Client) Free(ctx context.Context, req FreeRequest) (total Freed, _ error) {
	for more := true; more; {
		r := &request{op: "free " + quoteShort(req.Name), method: http.MethodPost, path: "/v1/free", write: true, idempotent: true}
		r.setJSON(req)
		var batch struct {
			Freed
			More *bool `json:"more"`
		}
		r.decode = func(a *response) error {
			if err := decodeJSON(a, &batch); err != nil || batch.More != nil {
				return err
			}
			return missing("more")
		}
		if err := c.do(ctx, r); err != nil {
			return total, err
		}
		total.Sessions += batch.Sessions
		total.LockWaits += batch.LockWaits
		total.Leases += batch.Leases
		total.Deleted += batch.Deleted
		more = *batch.More
	}
	return total, nil
}
