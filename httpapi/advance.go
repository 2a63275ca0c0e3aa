package httpapi

import (
	"log/slog"
	"net/http"
	"time"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
)

// advance serves POST /v1/advance, which jumps the revision ahead and compacts all history.
func (s *Server) advance(c *call) *trivetpb.Problem {
	atLeast, p := request.Advance(c.readJSON)
	if p != nil {
		return p
	}
	now := uint64(time.Now().UnixMicro())
	if atLeast > now { // a later restore advances the revision to the wall clock, and would issue these revisions again
		return request.Invalid("at_least is %d, but revisions must not overtake the wall clock, which is %d in Unix microseconds", atLeast, now)
	}
	result, p := c.authorizeAndCommit(c.stamp(&trivetpb.Command{Command: &trivetpb.Command_Advance{Advance: &trivetpb.Advance{AtLeast: now}}}))
	if p != nil {
		return p
	}
	c.audit().describe(slog.Uint64("revision", result.Revision))
	b := encode.AppendNumber(nil, `{"revision":`, result.Revision)
	c.respond(http.StatusOK, media.JSON, append(b, '}', '\n'))
	return nil
}
