package httpapi

import (
	"net/http"
	"strings"

	"trivet/trivetpb"
	"trivet/ui"
)

// uiPrefix comes before the names of the files of the page.
const uiPrefix = "/ui/"

// page serves GET /ui/: the page and its files. Everybody gets them; what the page shows comes from the other calls.
func (s *Server) page(c *call) *trivetpb.Problem {
	switch c.resource.path {
	case "/":
		return c.redirect(http.StatusFound) // browsers keep a permanent one, for whatever is at this port later on
	case "/ui":
		return c.redirect(http.StatusMovedPermanently)
	}
	file, ok := ui.Find(c.pathVariable("{file}"))
	if !ok {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "the web UI has no such file"}
	}
	_, ifNoneMatch, p := parseMatches(c.r.Header)
	if p != nil {
		return p
	}
	body, tag := file.Plain, `"`+file.Tag+`"`
	if acceptsGzip(c.r.Header) {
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
	if ifNoneMatch.given && ifNoneMatch.matchesTag(tag) {
		c.unset("Content-Encoding")
		c.header()
		c.writeHead(http.StatusNotModified)
		return nil
	}
	c.answer(http.StatusOK, file.Type, body)
	return nil
}

// redirect leads to the page.
func (c *call) redirect(status int) *trivetpb.Problem {
	c.header()
	c.set("Location", uiPrefix)
	c.writeHead(status)
	return nil
}

// acceptsGzip reports whether the caller takes gzip. One that takes it only under a condition gets the plain file.
func acceptsGzip(h http.Header) bool {
	for _, value := range h["Accept-Encoding"] {
		for coding := range strings.SplitSeq(value, ",") {
			if strings.TrimSpace(coding) == "gzip" {
				return true
			}
		}
	}
	return false
}
