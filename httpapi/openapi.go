package httpapi

import (
	_ "embed"
	"net/http"

	"trivet/httpapi/internal/media"
	"trivet/internal/trivetpb"
)

// openAPIDocument describes every resource. A test compares it with Server.resources.
//
//go:embed openapi.json
var openAPIDocument []byte

// openAPI serves GET /v1/openapi.json.
func (s *Server) openAPI(c *call) *trivetpb.Problem {
	c.respond(http.StatusOK, media.JSON, openAPIDocument)
	return nil
}
