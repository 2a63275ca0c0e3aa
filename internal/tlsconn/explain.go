package tlsconn

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
)

// WillNotPass reports whether err is a permanent TLS error, such as an untrusted certificate or a
// port that serves plain HTTP.
func WillNotPass(err error) bool {
	var untrusted *tls.CertificateVerificationError
	return errors.As(err, &untrusted) || speaksPlainHTTP(err) || AsksForCertificate(err)
}

// speaksPlainHTTP reports whether err means that the server responded to TLS with plain HTTP.
func speaksPlainHTTP(err error) bool {
	var noTLS tls.RecordHeaderError
	return errors.As(err, &noTLS) || errors.Is(err, http.ErrSchemeMismatch)
}

// AsksForCertificate reports whether err is a server's TLS alert that a required client certificate was missing
// or was rejected, for example as expired or signed by an unknown CA.
func AsksForCertificate(err error) bool {
	var op *net.OpError
	if !errors.As(err, &op) || op.Op != "remote error" || op.Err == nil {
		return false
	}
	switch op.Err.Error() { // compare the text, because crypto/tls does not export the alert type
	case "tls: certificate required", "tls: expired certificate", "tls: bad certificate", "tls: unknown certificate authority":
		return true
	}
	return false
}

// RefusedCertificate reports whether a server handshake failed because the client certificate was missing or rejected.
func RefusedCertificate(err error) bool {
	var untrusted *tls.CertificateVerificationError
	// crypto/tls exports no error for a missing certificate.
	return errors.As(err, &untrusted) || err != nil && err.Error() == "tls: client didn't provide a certificate"
}

// Explain describes a certificate error, or a server that serves plain HTTP, for the user. It returns "" for
// other errors.
func Explain(host string, err error, now time.Time) string {
	var untrusted x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	var otherName x509.HostnameError
	var verification *tls.CertificateVerificationError
	switch {
	case speaksPlainHTTP(err):
		return "the member serves plain HTTP: use http:// in the endpoint, or start the member with --certs"
	case errors.As(err, &untrusted):
		return "the member's certificate is signed by a CA that this client does not trust: provide the cluster's ca.crt, or the CA of the member's --tls-cert (trivet --ca, or Config.TLS in Go)"
	case errors.As(err, &otherName):
		return fmt.Sprintf("the member's certificate is for %s, and not for %s: use one of those names in the endpoint, or start the member with --allow-host %s (or with a --tls-cert that has the name)",
			namesOf(otherName.Certificate), host, host)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && invalid.Cert != nil:
		if now.Before(invalid.Cert.NotBefore) {
			return fmt.Sprintf("the member's certificate is not valid before %s, and the local time is %s: correct this machine's clock or the member's",
				shownTime(invalid.Cert.NotBefore), shownTime(now))
		}
		return fmt.Sprintf("the member's certificate expired on %s, and the local time is %s: renew the certificate, or correct this machine's clock",
			shownTime(invalid.Cert.NotAfter), shownTime(now))
	case errors.As(err, &verification):
		return "the member's certificate was rejected: " + verification.Err.Error()
	case AsksForCertificate(err):
		return "the member requires a client certificate: provide a valid one signed by its --client-ca (trivet --client-cert, or Config.TLS in Go)"
	}
	return ""
}

func shownTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

// namesOf returns the names and addresses that a certificate is for.
func namesOf(cert *x509.Certificate) string {
	const most = 5
	names := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	switch {
	case len(names) == 0:
		return "no host"
	case len(names) > most:
		names = append(names[:most], "others")
	}
	return strings.Join(names, ", ")
}
