package client

import (
	"net/http"

	"trivet/internal/trivetpb"
)

// maxBodyBytes is the size of the largest body that a member accepts, apart from a snapshot.
const maxBodyBytes = 16 << 20

// refuseOversized returns the error for a body that every member would refuse, or nil. A member closes the
// connection without reading such a body, so sending it could leave the outcome unknown.
func (r *request) refuseOversized() *Error {
	if len(r.body) <= maxBodyBytes {
		return nil
	}
	e := refusal(r.op, trivetpb.Code_TOO_LARGE, "the request has %d bytes, and the limit is %d", len(r.body), maxBodyBytes)
	e.Status, e.Limit = http.StatusRequestEntityTooLarge, maxBodyBytes
	return e
}
