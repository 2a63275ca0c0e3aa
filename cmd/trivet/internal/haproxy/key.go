package haproxy

import "regexp"

var (
	// headerKey matches hdr(NAME) or req.hdr(NAME) without an occurrence argument. In that form, HAProxy
	// returns only the text after the header's last comma.
	headerKey = regexp.MustCompile(`^(?:req\.)?hdr\(([^,()]+)\)`)
	// pathKey and queryKey match a part of the URL, which HAProxy does not decode.
	pathKey  = regexp.MustCompile(`^(?:path|base)\b(?:,(?:field|word)\([^()]*\))*`)
	queryKey = regexp.MustCompile(`^(?:urlp|url_param)\([^()]*\)`)
	decodes  = regexp.MustCompile(`,url_dec\b`)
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
