package access

import (
	"crypto/sha256"
	"crypto/tls"
	"strings"
)

// A certificate identity is one name in a client certificate: "CN=" and the subject's common name, or
// "DNS=" or "URI=" and a subject alternative name. Identities are compared byte for byte.

// IsIdentity reports whether text has the form of a certificate identity. The state machine depends on the
// result, so all members must agree on it.
func IsIdentity(text string) bool {
	kind, name, _ := strings.Cut(text, "=")
	return name != "" && (kind == "CN" || kind == "DNS" || kind == "URI")
}

// IdentityHash returns the hash, and thereby the ID, of the token that an identity is bound to. The
// input is longer than a secret, so no secret has this hash.
func IdentityHash(identity string) []byte {
	hash := sha256.Sum256([]byte("Trivet client certificate identity\x00" + identity))
	return hash[:]
}

// Identities returns the identities of a connection's client certificate. It returns none if the certificate
// was not verified. It also returns none for a member's peer certificate, even if the cluster's CA is trusted
// for clients.
func Identities(state tls.ConnectionState) (identities []string) {
	if len(state.VerifiedChains) == 0 {
		return nil
	}
	leaf := state.VerifiedChains[0][0]
	if name := leaf.Subject.CommonName; name != "" {
		identities = append(identities, "CN="+name)
	}
	for _, name := range leaf.DNSNames {
		identities = append(identities, "DNS="+name)
	}
	for _, u := range leaf.URIs {
		if u.Scheme == "trivet" { // a member's certificate; see certs.MemberName
			return nil
		}
		identities = append(identities, "URI="+u.String())
	}
	return identities
}
