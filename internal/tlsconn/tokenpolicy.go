package tlsconn

import (
	"crypto/tls"
	"net/url"
	"slices"
	"strings"
)

// A TokenPolicy says where an API token may be sent. Withholding it from plain HTTP costs nothing at a member: a
// secured one responds by asking for HTTPS, and an unsecured one requires no token. Only a proxy that adds TLS, such
// as a sidecar, needs it there. The zero value allows only HTTPS.
type TokenPolicy struct {
	// plainHosts are the hosts of the endpoints that were given with http://.
	plainHosts []string
	// allPlain is set if every endpoint was, which extends the permission to the members that they list.
	allPlain bool
}

// NewTokenPolicy returns the policy for endpoints as the user wrote them. It allows plain HTTP only where they say
// http://, and nowhere if there is a TLS configuration.
func NewTokenPolicy(endpoints []string, config *tls.Config) TokenPolicy {
	if config != nil {
		return TokenPolicy{}
	}
	p := TokenPolicy{allPlain: true}
	for text := range strings.SplitSeq(strings.ToLower(strings.Join(endpoints, ",")), ",") {
		if rest, plain := strings.CutPrefix(strings.TrimSpace(text), "http://"); plain {
			host, _, _ := strings.Cut(rest, "/")
			p.plainHosts = append(p.plainHosts, host)
		} else if rest != "" {
			p.allPlain = false
		}
	}
	return p
}

// Allows reports whether a request to u may carry the token.
func (p TokenPolicy) Allows(u *url.URL) bool {
	return u.Scheme == "https" || p.allPlain || slices.Contains(p.plainHosts, u.Host)
}
