package httpapi

import (
	"log/slog"
	"net/http"

	"trivet/httpapi/internal/strictjson"
	"trivet/trivetpb"
)

var compactFields = []string{"revision"}

// compactForm describes the document of a compaction, which is stored in compact.
func compactForm(compact *trivetpb.Compact) form {
	return form{compactFields, strictjson.Fields(0), func(d *decoder, _ int) (err *strictjson.Error) {
		compact.Revision, err = d.revision()
		return err
	}}
}

// revision decodes the number of a revision.
func (d *decoder) revision() (uint64, *strictjson.Error) {
	n, err := d.Uint(maxNumber)
	if err == nil && n == 0 {
		err = d.Fail("must be a positive revision")
	}
	return n, err
}

// compact serves POST /v1/compact, which forgets the history before a revision.
func (s *Server) compact(c *call) *trivetpb.Problem {
	compact := &trivetpb.Compact{}
	if _, p := c.readForm(smallDocumentBytes, compactForm(compact)); p != nil {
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
