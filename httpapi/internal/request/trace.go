package request

import "net/http"

// Trace is a parsed traceparent header.
type Trace struct {
	Trace, Parent string // the trace ID and the parent span's ID, in hex
	Sampled       bool   // the caller records the trace
}

// ParseTrace returns the trace that the request belongs to. It returns the zero Trace if the header is missing,
// repeated or malformed, since W3C Trace Context requires ignoring a malformed one.
func ParseTrace(h http.Header) Trace {
	values := h["Traceparent"]
	if len(values) != 1 {
		return Trace{}
	}
	// Version 00 has 55 characters. Later ones may have more, after another dash.
	v := values[0]
	if len(v) < 55 || v[2] != '-' || v[35] != '-' || v[52] != '-' || v[:2] == "ff" || v[:2] == "00" && len(v) > 55 || len(v) > 55 && v[55] != '-' {
		return Trace{}
	}
	t := Trace{Trace: v[3:35], Parent: v[36:52]}
	if !lowerHex(v[:2]) || !lowerHex(v[53:55]) || !isTraceID(t.Trace) || !isTraceID(t.Parent) {
		return Trace{}
	}
	t.Sampled = hexDigit(v[54])&1 != 0
	return t
}

// isTraceID reports whether s is in hex and not all zeros.
func isTraceID(s string) bool {
	zero := true
	for i := range len(s) {
		zero = zero && s[i] == '0'
	}
	return !zero && lowerHex(s)
}

func lowerHex(s string) bool {
	for i := range len(s) {
		if c := s[i]; (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return true
}

func hexDigit(c byte) byte {
	if c <= '9' {
		return c - '0'
	}
	return c - 'a' + 10
}
