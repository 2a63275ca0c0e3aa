package httpapi

import (
	"log/slog"
	"net/http"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/trivetpb"
)

var advanceFields = []string{"at_least"}

// advance serves POST /v1/advance, which jumps the revision ahead and compacts all history.
func (s *Server) advance(c *call) *trivetpb.Problem {
	atLeast, p := decodeAdvance(c.readJSON)
	if p != nil {
		return p
	}
	now := uint64(time.Now().UnixMicro())
	if atLeast > now { // a later restore jumps to the clock, and would issue these revisions again
		return badRequest("at_least is %d, but revisions must not overtake the wall clock, which is %d in Unix microseconds", atLeast, now)
	}
	result, p := c.proposeOne(&trivetpb.Command{Command: &trivetpb.Command_Advance{Advance: &trivetpb.Advance{AtLeast: now}}})
	if p != nil {
		return p
	}
	c.describe(slog.Uint64("revision", result.Revision))
	b := appendNumber(nil, `{"revision":`, result.Revision)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// decodeAdvance decodes the lowest revision to jump to.
func decodeAdvance(body jsonBody) (atLeast uint64, p *trivetpb.Problem) {
	_, p = body.decode(smallDocumentBytes, form{advanceFields, strictjson.Fields(), func(d *decoder, _ int) (err *strictjson.Error) {
		atLeast, err = d.Uint(maxNumber)
		return err
	}})
	return atLeast, p
}
