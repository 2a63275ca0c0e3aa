package httpapi

import (
	"net/http"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/internal/ui"
)

// uiPrefix is the path prefix of the web UI.
const uiPrefix = "/ui/"

// page serves the web UI's static files. They need no token, because the UI gets its data through the API.
func (s *Server) page(c *call) *trivetpb.Problem {
	switch c.resource.path {
	case "/":
		return redirect(c, http.StatusFound) // a cached permanent redirect would affect later services on this port
	case "/ui":
		return redirect(c, http.StatusMovedPermanently)
	}
	file, ok := ui.Find(c.pathVariable("{file}"))
	if !ok {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "the web UI has no such file"}
	}
	_, ifNoneMatch, p := request.ParseMatches(c.r.Header)
	if p != nil {
		return p
	}
	body, tag := file.Plain, `"`+file.Tag+`"`
	if media.AcceptsGzip(c.r.Header) {
		body, tag = file.Gzip, `"`+file.Tag+`-gzip"`
		c.set("Content-Encoding", "gzip")
	}
	c.cacheable = true
	c.set("Etag", tag)
	c.set("Vary", "Accept-Encoding")
	c.set("Content-Security-Policy", ui.ContentSecurityPolicy)
	c.set("X-Content-Type-Options", "nosniff")
	c.set("Referrer-Policy", "no-referrer")
	c.set("Cross-Origin-Opener-Policy", "same-origin")
	if ifNoneMatch.Given && ifNoneMatch.MatchesTag(tag) {
		c.unset("Content-Encoding")
		c.respondNotModified()
		return nil
	}
	c.respond(http.StatusOK, file.Type, body)
	return nil
}

// redirect redirects to the web UI.
func redirect(c *call, status int) *trivetpb.Problem {
	c.header()
	c.set("Location", "."+uiPrefix) // relative, so that it also leads to the UI under a proxy's path prefix
	c.writeHead(status)
	return nil
}
