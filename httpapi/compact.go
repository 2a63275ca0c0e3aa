package httpapi

import (
	"log/slog"
	"net/http"

	"trivet/httpapi/internal/strictjson"
	"trivet/trivetpb"
)

var compactFields = []string{"revision"}

// decodeCompact decodes a compaction.
func decodeCompact(body jsonBody) (*trivetpb.Compact, *trivetpb.Problem) {
	compact := &trivetpb.Compact{}
	_, p := body.decode(smallDocumentBytes, form{compactFields, strictjson.Fields(0), func(d *decoder, _ int) (err *strictjson.Error) {
		compact.Revision, err = d.revision()
		return err
	}})
	return compact, p
}

// compact serves POST /v1/compact, which forgets the history before a revision.
func (s *Server) compact(c *call) *trivetpb.Problem {
	compact, p := decodeCompact(c.readJSON)
	if p != nil {
		return p
	}
	c.describe(slog.Uint64("revision", compact.Revision))
	if _, p := c.proposeOne(&trivetpb.Command{Command: &trivetpb.Command_Compact{Compact: compact}}); p != nil {
		return p
	}
	b := appendNumber(nil, `{"compact_revision":`, compact.Revision)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}
