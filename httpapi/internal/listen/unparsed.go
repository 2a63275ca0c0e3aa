package listen

import (
	"bytes"
	"net/http"
	"strconv"
	"strings"
)

// parseErrorResponse parses a response that net/http wrote by itself: a status line, headers and a
// text, which may begin with the status again.
func parseErrorResponse(p []byte) (status int, text string, ok bool) {
	rest, ok := bytes.CutPrefix(p, []byte("HTTP/1.1 "))
	if !ok || len(rest) < 3 {
		return 0, "", false
	}
	status, err := strconv.Atoi(string(rest[:3]))
	if err != nil || status < 400 {
		return 0, "", false
	}
	_, body, _ := bytes.Cut(rest, []byte("\r\n\r\n"))
	text = strings.TrimPrefix(string(body), strconv.Itoa(status)+" ")
	text = strings.TrimPrefix(text, http.StatusText(status))
	return status, strings.TrimSpace(strings.TrimPrefix(text, ":")), true
}

// unparsedResponse returns the whole response to a request that could not be parsed. The connection
// is closed after it.
func (s *Server) unparsedResponse(status int, text string) []byte {
	status, headers, body := s.cfg.ErrorResponse(status, text)
	var b bytes.Buffer
	b.WriteString("HTTP/1.1 " + strconv.Itoa(status) + " " + http.StatusText(status) + "\r\n")
	for _, h := range headers {
		b.WriteString(h.Name + ": " + h.Value + "\r\n")
	}
	b.WriteString("Connection: close\r\n\r\n")
	b.Write(body)
	return b.Bytes()
}
