package media

import (
	"net/http"
	"strconv"
	"strings"
)

// The media types of the API.
const (
	OctetStream = "application/octet-stream"
	JSON        = "application/json"
	MergePatch  = "application/merge-patch+json"
	NDJSON      = "application/x-ndjson"
	EventStream = "text/event-stream"
	Protobuf    = "application/x-protobuf"
	Form        = "application/x-www-form-urlencoded"
)

// Negotiate returns the offer that the Accept header prefers. The first offer is the default: it is
// used if the header is missing or malformed, or accepts none of the offers. At equal quality, a
// type that is named wins over one that only matches a wildcard, so `application/json, */*` means
// JSON.
func Negotiate(h http.Header, offers ...string) string {
	values := h["Accept"]
	if len(values) == 0 {
		return offers[0]
	}
	best, bestRank := offers[0], 0
	for _, offer := range offers {
		if rank := acceptRank(values, offer); rank > bestRank {
			best, bestRank = offer, rank
		}
	}
	return best
}

// acceptRank ranks a media type by its quality in the Accept header, and then by the specificity of the match.
// It returns 0 if the type is not accepted.
func acceptRank(values []string, mediaType string) int {
	rank, closest := 0, 0
	for _, value := range values {
		for value != "" {
			var entry string
			entry, value, _ = strings.Cut(value, ",")
			name, parameters, _ := strings.Cut(entry, ";")
			closeness := 0
			switch name = strings.TrimSpace(name); {
			case strings.EqualFold(name, mediaType):
				closeness = 3
			case strings.HasSuffix(name, "/*") && strings.HasPrefix(mediaType, strings.ToLower(name[:len(name)-1])):
				closeness = 2
			case name == "*/*":
				closeness = 1
			}
			// The most specific entry decides (RFC 9110, section 12.5.1).
			if closeness <= closest {
				continue
			}
			closest = closeness
			if q := quality(parameters); q > 0 {
				rank = q*4 + closeness
			} else {
				rank = 0
			}
		}
	}
	return rank
}

// quality returns the q parameter in thousandths, 1000 if there is none.
func quality(parameters string) int {
	for parameters != "" {
		var p string
		p, parameters, _ = strings.Cut(parameters, ";")
		name, value, _ := strings.Cut(strings.TrimSpace(p), "=")
		if !strings.EqualFold(name, "q") {
			continue
		}
		q, err := strconv.ParseFloat(value, 64)
		if err != nil || !(q >= 0 && q <= 1) {
			return 0
		}
		return int(q * 1000)
	}
	return 1000
}

// AcceptsGzip reports whether the client accepts gzip. An entry with a quality value does not count.
func AcceptsGzip(h http.Header) bool {
	for _, value := range h["Accept-Encoding"] {
		for coding := range strings.SplitSeq(value, ",") {
			if strings.TrimSpace(coding) == "gzip" {
				return true
			}
		}
	}
	return false
}
