package httpapi

import (
	"mime"
	"net/http"
	"strconv"
	"strings"

	"trivet/httpapi/internal/strictjson"
	"trivet/trivetpb"
)

// The media types of the API.
const (
	octetStream = "application/octet-stream"
	jsonType    = "application/json"
	mergePatch  = "application/merge-patch+json"
	ndjsonType  = "application/x-ndjson"
	eventStream = "text/event-stream"
	protobuf    = "application/x-protobuf"
	formType    = "application/x-www-form-urlencoded"
)

// negotiate returns the offer that the Accept header prefers. The first offer is the default: it is
// used if the header is missing or malformed, or accepts none of the offers. At equal quality, a
// type that is named wins over one that only matches a wildcard, so `application/json, */*` means
// JSON.
func negotiate(h http.Header, offers ...string) string {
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

// acceptRank returns how much the header prefers the type: 0 if it does not accept it, otherwise
// first by quality, then by how exactly the type is named.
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

// documentType returns the media type of the body of a txn or batch, which must be one of the known
// types. JSON is assumed if there is no Content-Type, and for the one that `curl -d` sends: such
// callers do mean JSON, and any other body is refused by the decoder. Browsers let any web page
// send these two without a preflight request. That is safe, because handle refuses cross-origin
// writes of every type.
func documentType(h http.Header, known ...string) (string, *trivetpb.Problem) {
	given := h.Get("Content-Type")
	if given == "" || given == jsonType { // JSON is always known
		return jsonType, nil
	}
	name, parameters, err := mime.ParseMediaType(given)
	if err != nil {
		return "", unsupportedMediaType("the Content-Type %s is malformed", strictjson.Shown(given))
	}
	if charset := parameters["charset"]; charset != "" && !strings.EqualFold(charset, "utf-8") {
		return "", unsupportedMediaType("the charset %s is not supported, only UTF-8 is", strictjson.Shown(charset))
	}
	if name == formType {
		return jsonType, nil
	}
	for _, k := range known {
		if name == k {
			return k, nil
		}
	}
	return "", unsupportedMediaType("the Content-Type %s is not supported here, only %s", strictjson.Shown(name), strings.Join(known, " and "))
}
