package listen

import (
	"bytes"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// Parsing the heads of fast-path requests. It accepts only a part of what RFC 9112 allows, chosen so
// that each accepted head has exactly one meaning. With any other head, the connection moves to
// net/http, which understands or refuses it. So nothing is refused or guessed here.

const (
	// maxFastHead is the largest size of the request line and header fields together.
	maxFastHead = 4 << 10
	// maxFastBody is the largest body of a fast-path request.
	maxFastBody = 256 << 10
)

// fastMethods are the methods of fast-path requests.
var fastMethods = []string{http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete, http.MethodPatch}

// fastFields maps the lowercase name of each header field that a fast-path request may have to its canonical
// name. Fields that begin with X- are allowed too, because no standard gives them a meaning. Any other field
// might change how the request must be read, so it is left to net/http.
var fastFields = func() map[string]string {
	names := map[string]string{}
	for _, name := range []string{
		"Accept", "Accept-Charset", "Accept-Encoding", "Accept-Language", "Authorization", "Cache-Control", "Connection",
		"Content-Encoding", "Content-Length", "Content-Type", "Forwarded", "Host", "Idempotency-Key", "If-Match", "If-None-Match",
		"Pragma", "Priority", "Trivet-Guard", "Trivet-Owner", "Trivet-Part-Bytes", "Trivet-Result-Bytes", "Trivet-Session",
		"User-Agent", "Via",
		// Sent by Node's fetch and undici.
		"Sec-Fetch-Dest", "Sec-Fetch-Mode", "Sec-Fetch-Site",
		// Tracing: W3C and OpenTelemetry, Zipkin, Jaeger, Sentry, Elastic.
		"Traceparent", "Tracestate", "Baggage", "B3", "Uber-Trace-Id", "Sentry-Trace", "Elastic-Apm-Traceparent",
		// Java's HttpClient and curl --http2 offer to switch to HTTP/2. The server does not accept
		// the offer.
		"Http2-Settings", "Upgrade",
	} {
		names[strings.ToLower(name)] = name
	}
	return names
}()

// fastHead is a parsed head. It is reused for the next request of its connection.
type fastHead struct {
	method, target string
	url            url.URL
	// header caches the parsed form of lines. Most clients repeat the same headers in every request.
	header http.Header
	lines  []byte
	// parsed is set if the current request's header fields differed from lines, and so had to be parsed.
	parsed bool
	host   string
	length int // the Content-Length of the body
	// authorization caches soleAuthorization(header).
	authorization string
}

// parse parses the head at the beginning of data, and returns its length. It returns 0 if the head
// is incomplete or not eligible.
func (h *fastHead) parse(data []byte) int {
	end := bytes.Index(data, []byte("\r\n\r\n"))
	if end < 0 || end+4 > maxFastHead {
		return 0
	}
	line, lines, _ := bytes.Cut(data[:end+2], []byte("\r\n"))
	if !h.parseLine(line) || !h.parseFields(lines) {
		return 0
	}
	return end + 4
}

// parseLine parses the request line.
func (h *fastHead) parseLine(line []byte) bool {
	line, ok := bytes.CutSuffix(line, []byte(" HTTP/1.1"))
	if !ok {
		return false
	}
	method, target, ok := bytes.Cut(line, []byte(" "))
	if !ok {
		return false
	}
	h.method = ""
	for _, m := range fastMethods {
		if string(method) == m {
			h.method = m
		}
	}
	if h.method == "" || !bytes.HasPrefix(target, []byte("/")) {
		return false
	}
	escaped := false
	for _, b := range target {
		if b <= ' ' || b > '~' || b == '#' {
			return false
		}
		escaped = escaped || b == '%'
	}
	h.target = string(target)
	path, query, hasQuery := strings.Cut(h.target, "?")
	h.url = url.URL{Path: path, RawQuery: query, ForceQuery: hasQuery && query == ""}
	if escaped && strings.IndexByte(path, '%') >= 0 {
		var err error
		if h.url.Path, err = url.PathUnescape(path); err != nil {
			return false
		}
	}
	return true
}

// parseFields parses the header fields. Each line includes its line end.
func (h *fastHead) parseFields(lines []byte) bool {
	h.parsed = h.host == "" || !bytes.Equal(lines, h.lines)
	if !h.parsed {
		return true
	}
	if h.header == nil {
		h.header = http.Header{}
	}
	clear(h.header)
	h.host, h.length = "", 0
	h.lines = append(h.lines[:0], lines...)
	for len(lines) > 0 {
		line, rest, ok := bytes.Cut(lines, []byte("\r\n"))
		if !ok || !h.parseField(line) {
			h.host = "" // invalidate the partly parsed header
			return false
		}
		lines = rest
	}
	h.authorization = soleAuthorization(h.header)
	return h.host != ""
}

func (h *fastHead) parseField(line []byte) bool {
	name, value, ok := bytes.Cut(line, []byte(":"))
	var lower [40]byte // longer than any name in fastFields
	if !ok || len(name) > len(lower) {
		return false
	}
	for i, b := range name {
		if 'A' <= b && b <= 'Z' {
			b += 'a' - 'A'
		}
		lower[i] = b
	}
	canonical, ok := fastFields[string(lower[:len(name)])]
	if !ok {
		if canonical, ok = extensionField(lower[:len(name)]); !ok {
			return false
		}
	}
	value = bytes.Trim(value, " \t")
	for _, b := range value {
		if b < ' ' || b > '~' {
			return false
		}
	}
	switch canonical {
	case "Host":
		h.host, ok = parseHost(value, h.host)
		return ok // a Request keeps Host outside its Header
	case "Connection":
		return keepsAlive(string(value))
	case "Upgrade":
		if string(value) != "h2c" {
			return false
		}
	case "Content-Length":
		if len(h.header[canonical]) > 0 {
			return false
		}
		length, err := strconv.ParseUint(string(value), 10, 64)
		if err != nil || len(value) > 1 && value[0] == '0' || length > maxFastBody {
			return false
		}
		h.length = int(length)
	}
	h.header[canonical] = append(h.header[canonical], string(value))
	return true
}

// extensionField returns the canonical name of a field that begins with x-. The name is given in
// lower case.
func extensionField(lower []byte) (string, bool) {
	if len(lower) < 3 || lower[0] != 'x' || lower[1] != '-' {
		return "", false
	}
	for _, b := range lower {
		if (b < 'a' || b > 'z') && (b < '0' || b > '9') && b != '-' {
			return "", false
		}
	}
	return http.CanonicalHeaderKey(string(lower)), true
}

// keepsAlive reports whether the fast path accepts this value of the Connection header. With both accepted
// values, the connection stays open and remains HTTP/1.1.
func keepsAlive(value string) bool {
	return strings.EqualFold(value, "keep-alive") || value == "Upgrade, HTTP2-Settings"
}

// parseHost parses the Host field, which may be given only once.
func parseHost(value []byte, before string) (string, bool) {
	if len(value) == 0 || before != "" {
		return "", false
	}
	for _, b := range value {
		switch {
		case 'a' <= b && b <= 'z', 'A' <= b && b <= 'Z', '0' <= b && b <= '9',
			b == '.', b == '-', b == '_', b == ':', b == '[', b == ']':
		default:
			return "", false
		}
	}
	return string(value), true
}

// Authorization returns a request's Authorization header; "" if there is none, or more than one. On the
// fast path it needs no map lookup.
func Authorization(w http.ResponseWriter, r *http.Request) string {
	if s, ok := w.(*FastConn); ok {
		return s.head.authorization
	}
	return soleAuthorization(r.Header)
}

func soleAuthorization(h http.Header) string {
	if values := h["Authorization"]; len(values) == 1 {
		return values[0]
	}
	return ""
}
