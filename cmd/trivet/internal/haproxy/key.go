package haproxy

import "regexp"

var (
	// headerKey matches req.hdr without an occurrence, which returns only the text after the last comma.
	headerKey = regexp.MustCompile(`^(?:req\.)?hdr\(([^,()]+)\)`)
	// pathKey and queryKey match a part of the URL, which HAProxy does not decode.
	pathKey  = regexp.MustCompile(`^(?:path|base)\b(?:,(?:field|word)\([^()]*\))*`)
	queryKey = regexp.MustCompile(`^(?:urlp|url_param)\([^()]*\)`)
	decodes  = regexp.MustCompile(`,url_dec\b`)
)

// canonicalKey returns an expression that yields the key as a service sees it, however the request
// spells it. A path is decoded after it has been split, so that %2F stays part of the key.
func canonicalKey(key string) string {
	if decodes.MatchString(key) {
		return key
	}
	key = headerKey.ReplaceAllString(key, "req.fhdr(${1},1)")
	key = pathKey.ReplaceAllString(key, "${0},url_dec")
	return queryKey.ReplaceAllString(key, "${0},url_dec(1)")
}
