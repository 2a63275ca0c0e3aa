package httpapi

import (
	"log/slog"
	"net/http"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
)

// compact serves POST /v1/compact, which discards the history before a revision.
func (s *Server) compact(c *call) *trivetpb.Problem {
	compact, p := request.Compact(c.readJSON)
	if p != nil {
		return p
	}
	c.audit().describe(slog.Uint64("revision", compact.Revision))
	if _, p := c.authorizeAndCommit(c.stamp(&trivetpb.Command{Command: &trivetpb.Command_Compact{Compact: compact}})); p != nil {
		return p
	}
	b := encode.AppendNumber(nil, `{"compact_revision":`, compact.Revision)
	c.respond(http.StatusOK, media.JSON, append(b, '}', '\n'))
	return nil
}
