package certs

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	// APILifetime is an API certificate's validity period, and RenewAfter its age at renewal. The
	// difference lets a member be offline for a month.
	APILifetime = 90 * 24 * time.Hour
	RenewAfter  = 60 * 24 * time.Hour
	// backdated is subtracted from NotBefore to tolerate slow clocks.
	backdated = 24 * time.Hour
)

// forever is the NotAfter of the CA and the peer certificates. RFC 5280, section 4.1.2.5, defines it as no
// expiration.
var forever = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)

// Authority is a cluster's CA.
type Authority struct {
	Cert *x509.Certificate
	// Key is the signing key, or nil if it is not on this machine.
	Key crypto.Signer
}

// NewAuthority creates a CA with a new key.
func NewAuthority(now time.Time) (*Authority, error) {
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	id := make([]byte, 4)
	_, _ = rand.Read(id) // never fails
	template := &x509.Certificate{
		SerialNumber: newSerial(),
		// The name differs between clusters, so that a browser or trust store with several cluster CAs can tell
		// them apart.
		Subject:               pkix.Name{CommonName: fmt.Sprintf("%s%x", caName, id)},
		NotBefore:             now.Add(-backdated),
		NotAfter:              forever,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return &Authority{cert, key}, err
}

// Fingerprint returns the SHA-256 of the CA certificate, as used in join tokens.
func (a *Authority) Fingerprint() [sha256.Size]byte { return sha256.Sum256(a.Cert.Raw) }

// Pool returns a certificate pool with only the CA.
func (a *Authority) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.Cert)
	return pool
}

// ErrNoKey means that the CA key is not on this machine.
var ErrNoKey = errors.New("the CA key is not available")

func (a *Authority) sign(template *x509.Certificate, public crypto.PublicKey) (*x509.Certificate, error) {
	if a.Key == nil {
		return nil, ErrNoKey
	}
	template.SerialNumber = newSerial()
	template.BasicConstraintsValid = true
	template.KeyUsage = x509.KeyUsageDigitalSignature
	der, err := x509.CreateCertificate(rand.Reader, template, a.Cert, public, a.Key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// MemberName returns the URI that identifies a member in its peer certificate. API certificates
// have none.
func MemberName(id string) *url.URL { return &url.URL{Scheme: "trivet", Opaque: "member:" + id} }

// SignMember issues a peer certificate. It does not expire, so a member can return after any
// downtime. Removing the member revokes its access.
func (a *Authority) SignMember(id string, public crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	cert, err := a.sign(&x509.Certificate{
		Subject:     pkix.Name{CommonName: id},
		URIs:        []*url.URL{MemberName(id)},
		NotBefore:   now.Add(-backdated),
		NotAfter:    forever,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, public)
	// Some characters end the ID in a URI: a certificate for n1#x would authenticate n1.
	if err == nil && MemberID(cert) != id {
		return nil, fmt.Errorf("%q is not a valid member ID: use letters, digits, '.', '-' and '_'", id)
	}
	return cert, err
}

// SignAPI issues an API certificate for these names and addresses.
func (a *Authority) SignAPI(id string, hosts []string, public crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: id},
		NotBefore:   now.Add(-backdated),
		NotAfter:    now.Add(APILifetime),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	template.DNSNames, template.IPAddresses = split(hosts)
	return a.sign(template, public)
}

// split separates hosts into sorted, deduplicated DNS names and IP addresses.
func split(hosts []string) (names []string, addresses []net.IP) {
	for _, host := range hosts {
		host = strings.Trim(strings.TrimSpace(host), "[]")
		if ip := net.ParseIP(host); ip != nil {
			if !slices.ContainsFunc(addresses, ip.Equal) {
				addresses = append(addresses, ip)
			}
		} else if host = strings.ToLower(strings.TrimSuffix(host, ".")); host != "" && !slices.Contains(names, host) {
			names = append(names, host)
		}
	}
	slices.Sort(names)
	slices.SortFunc(addresses, func(a, b net.IP) int { return bytes.Compare(a.To16(), b.To16()) })
	return names, addresses
}

// newKey generates a P-256 key, which all clients support.
func newKey() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

func newSerial() *big.Int {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never fails
	b[0] &= 0x7f        // make it positive
	b[15] |= 1          // make it nonzero
	return new(big.Int).SetBytes(b)
}

// caName is the prefix of a cluster CA's common name.
const caName = "Trivet CA "

// IsClusterCA reports whether a CA is named like a cluster CA. Use it only for messages, not for
// authentication.
func IsClusterCA(ca *x509.Certificate) bool { return strings.HasPrefix(ca.Subject.CommonName, caName) }
