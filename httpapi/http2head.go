package httpapi

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2/hpack"
)

// http2Head is the head of a request over HTTP/2. It is reused for the next request of its connection.
type http2Head struct {
	method, scheme, authority, target string
	// fields are the others. Most clients send the same ones with each request, and those requests share header, which nothing changes.
	fields []hpack.HeaderField
	header http.Header
	// length is the Content-Length, -1 if there is none.
	length int64
}

// parse returns false if the request is malformed (RFC 9113, sections 8.2 and 8.3), or a CONNECT.
func (h *http2Head) parse(fields []hpack.HeaderField) bool {
	h.method, h.scheme, h.authority, h.target = "", "", "", ""
	for ; len(fields) > 0 && fields[0].IsPseudo(); fields = fields[1:] {
		var to *string
		switch fields[0].Name {
		case ":method":
			to = &h.method
		case ":scheme":
			to = &h.scheme
		case ":authority":
			to = &h.authority
		case ":path":
			to = &h.target
		}
		if to == nil || *to != "" {
			return false
		}
		*to = fields[0].Value
	}
	if (h.header == nil || !slices.Equal(fields, h.fields)) && !h.parseFields(fields) {
		return false
	}
	if h.authority == "" {
		h.authority = h.header.Get("Host")
	}
	return httpguts.ValidHeaderFieldName(h.method) && h.method != http.MethodConnect && (h.scheme == "http" || h.scheme == "https") &&
		httpguts.ValidHostHeader(h.authority) && (strings.HasPrefix(h.target, "/") || h.target == "*")
}

func (h *http2Head) parseFields(fields []hpack.HeaderField) bool {
	header, values, length := make(http.Header, len(fields)), make([]string, len(fields)), int64(-1)
	for i, f := range fields {
		name, known := simpleFields[f.Name]
		if !known {
			if !httpguts.ValidHeaderFieldName(f.Name) || f.Name != strings.ToLower(f.Name) {
				return false
			}
			name = http.CanonicalHeaderKey(f.Name)
		}
		if !httpguts.ValidHeaderFieldValue(f.Value) {
			return false
		}
		switch name {
		case "Connection", "Keep-Alive", "Proxy-Connection", "Transfer-Encoding", "Upgrade":
			return false
		case "Te":
			if f.Value != "" && !strings.EqualFold(f.Value, "trailers") {
				return false
			}
		case "Content-Length":
			if f.Value == "" { // as some proxies send it without a body
				continue
			}
			n, err := strconv.ParseUint(f.Value, 10, 63)
			if err != nil || length >= 0 && length != int64(n) {
				return false
			}
			length = int64(n)
		}
		if values[i] = f.Value; header[name] == nil {
			header[name] = values[i : i+1 : i+1]
		} else {
			header[name] = append(header[name], f.Value)
		}
	}
	clear(h.fields) // or long values stay behind shorter heads
	h.fields, h.header, h.length = append(h.fields[:0], fields...), header, length
	return true
}
