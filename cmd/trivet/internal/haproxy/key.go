package haproxy

import "regexp"

var (
	// headerKey matches hdr(NAME) or req.hdr(NAME) without an occurrence argument. In that form, HAProxy
	// returns only the text after the header's last comma.
	headerKey = regexp.MustCompile(`^(?:req\.)?hdr\(([^,()]+)\)`)
	// pathKey and queryKey match a part of the URL, which HAProxy does not decode.
	pathKey  = regexp.MustCompile(`^(?:path|base)\b(?:,(?:field|word)\([^()]*\))*`)
	queryKey = regexp.MustCompile(`^(?:urlp|url_param)\([^()]*\)`)
	// decodes matches an expression up to its first url_dec, and captures that converter's input.
	decodes = regexp.MustCompile(`^(.*?),url_dec\b(?:\([^()]*\))?`)
)

// canonicalKey rewrites a routing key expression to yield the key as a service sees it: a whole header value,
// or a percent-decoded part of the URL. A path is decoded after it has been split, so that %2F stays part of
// the key. An expression that already uses url_dec is returned unchanged.
func canonicalKey(key string) string {
	if decodes.MatchString(key) {
		return key
	}
	key = headerKey.ReplaceAllString(key, "req.fhdr(${1},1)")
	key = pathKey.ReplaceAllString(key, "${0},url_dec")
	return queryKey.ReplaceAllString(key, "${0},url_dec(1)")
}

// undecodable returns the condition under which url_dec fails in a routing key expression, or "" if the expression
// does not use it. Such a request would otherwise count as one without a key.
func undecodable(key string) string {
	m := decodes.FindStringSubmatch(key)
	if m == nil {
		return ""
	}
	return "{ " + m[1] + " -m len gt 0 } !{ " + m[0] + " -m found }"
}
