package certs

import (
	"crypto"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"trivet/internal/access"
)

// A join token is an API token preceded by the CA's fingerprint:
//
//	tvj1.FINGERPRINT.ID.SECRET
//
// The new member can thus authenticate the cluster before it sends the secret.
const joinPrefix = "tvj1."

// IsJoinToken reports whether text has the prefix of a join token.
func IsJoinToken(text string) bool { return strings.HasPrefix(text, joinPrefix) }

// Anchor returns the certificate that a join token should pin, given a verified connection. It is the
// certificate closest to the root among those that the host sent, because a new member sees no others. That is
// the cluster's CA, unless the host uses an external certificate.
func Anchor(state tls.ConnectionState) *x509.Certificate {
	for _, cert := range slices.Backward(state.VerifiedChains[0]) {
		if slices.ContainsFunc(state.PeerCertificates, cert.Equal) {
			return cert
		}
	}
	return state.PeerCertificates[0]
}

// JoinToken returns the text of a join token, for an API token and the certificate from Anchor.
func JoinToken(ca *x509.Certificate, token string) string {
	sum := sha256.Sum256(ca.Raw)
	return joinPrefix + base64.RawURLEncoding.EncodeToString(sum[:]) + "." + strings.TrimPrefix(token, access.SecretPrefix)
}

// ParseJoinToken returns the fingerprint of the CA and the API token. Errors do not include the input.
func ParseJoinToken(text string) (fingerprint []byte, token string, err error) {
	rest, ok := strings.CutPrefix(text, joinPrefix)
	if !ok && access.IsSecret(text) {
		return nil, "", errors.New("this is an API token; a join token begins with tvj1. and is created with trivet token join")
	}
	first, rest, _ := strings.Cut(rest, ".")
	fingerprint, bad := base64.RawURLEncoding.Strict().DecodeString(first)
	token = access.SecretPrefix + rest
	if _, _, err := access.ParseSecret(token); !ok || err != nil || bad != nil || len(fingerprint) != sha256.Size {
		return nil, "", errors.New("the join token is incomplete: expected tvj1. and three dot-separated parts; create another with trivet token join")
	}
	return fingerprint, token, nil
}

// ErrOtherCluster means that a host's CA does not match the join token.
var ErrOtherCluster = errors.New("does not use the CA named in the join token, and may belong to another cluster")

// Trust returns a TLS configuration for connecting to a host of the cluster, identified by its CA fingerprint.
func Trust(fingerprint []byte, host string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		// VerifyConnection verifies the chain against the certificate with the pinned fingerprint.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if leaf := state.PeerCertificates[0]; MemberID(leaf) != "" { // this is the peer port, not the API
				return x509.HostnameError{Certificate: leaf, Host: host}
			}
			for _, cert := range state.PeerCertificates {
				sum := sha256.Sum256(cert.Raw)
				if subtle.ConstantTimeCompare(sum[:], fingerprint) != 1 {
					continue
				}
				roots, between := x509.NewCertPool(), x509.NewCertPool()
				roots.AddCert(cert)
				for _, other := range state.PeerCertificates[1:] {
					between.AddCert(other)
				}
				_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, DNSName: host})
				return err
			}
			return fmt.Errorf("%s %w: create a token there with trivet token join", host, ErrOtherCluster)
		},
	}
}

// Admission holds the credentials issued to a new member.
type Admission struct {
	CA, Member, API *x509.Certificate
	// CAKey is nil for a replica.
	CAKey crypto.Signer
}

// Admit signs a new member's two certificate requests, for its peer port and for its API.
func (f *MemberDir) Admit(id string, member, api []byte, now time.Time) (memberCert, apiCert []byte, err error) {
	r, err := x509.ParseCertificateRequest(member)
	if err == nil {
		err = r.CheckSignature()
	}
	if err != nil {
		return nil, nil, fmt.Errorf("the certificate request is corrupt: %w", err)
	}
	cert, err := f.CA.SignMember(id, r.PublicKey, now)
	if err != nil {
		return nil, nil, err
	}
	apiCert, err = f.SignRequest(id, api, now)
	return cert.Raw, apiCert, err
}

// CreateAdmitted creates an admitted member's directory from the issued certificates and the private keys of
// its two certificate requests. If the directory is already complete, its certificates and keys are first moved
// to a subdirectory, because they may include the only copy of another CA's key.
func CreateAdmitted(dir, id string, a Admission, memberKey, apiKey crypto.Signer) error {
	for _, cert := range []*x509.Certificate{a.Member, a.API} {
		if err := cert.CheckSignatureFrom(a.CA); err != nil {
			return fmt.Errorf("the cluster sent a certificate that its CA has not signed: %w", err)
		}
	}
	if err := os.MkdirAll(dir, dirMode); err != nil {
		return err
	}
	f := &MemberDir{Dir: dir, ID: id, CA: &Authority{Cert: a.CA, Key: a.CAKey}}
	if Exists(dir) {
		if err := f.setAside(); err != nil {
			return err
		}
	}
	// The CA certificate is written last: a directory without it is incomplete, and will be recreated.
	if err := f.writeAPI(a.API, apiKey); err != nil {
		return err
	}
	return f.write(a.Member, memberKey)
}

// setAside moves the certificates and keys to a new subdirectory. After a crash, the directory is either usable or
// incomplete, and the CA's key has not been overwritten.
func (f *MemberDir) setAside() error {
	aside, err := os.MkdirTemp(f.Dir, "replaced-")
	if err != nil {
		return err
	}
	for _, name := range []string{caKeyFile, CAFile, memberCertFile, memberKeyFile, apiCertFile, apiKeyFile, firstTokenFile} {
		if err := os.Rename(f.path(name), filepath.Join(aside, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Exists reports whether the directory has a CA certificate, which marks it as complete. It also returns true
// if the directory is unreadable, which Open then reports as an error.
func Exists(dir string) bool {
	_, err := os.Stat((&MemberDir{Dir: dir}).path(CAFile))
	return !errors.Is(err, fs.ErrNotExist)
}
