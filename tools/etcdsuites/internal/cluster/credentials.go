package cluster

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"
)

// Credentials are a certificate, and the CA that verifies the other side of a connection.
type Credentials struct {
	CA, Cert, Key string      // PEM files
	TLS           *tls.Config // the same, loaded for a client
}

// caFile is the name of a CA certificate in its directory.
const caFile = "ca.crt"

// NewCredentials creates a CA in dir, and one certificate for both clients and servers on loopback.
func NewCredentials(dir string, subject pkix.Name) (Credentials, error) {
	c := Credentials{CA: filepath.Join(dir, caFile), Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key")}
	caKey, err1 := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	key, err2 := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err := errors.Join(err1, err2); err != nil {
		return c, err
	}
	from, until := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "test CA"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{
		Subject: subject, NotBefore: from, NotAfter: until, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	caDER, err1 := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	leafDER, err2 := x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey)
	keyDER, err3 := x509.MarshalECPrivateKey(key)
	if err := errors.Join(err1, err2, err3); err != nil {
		return c, err
	}
	c.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{leafDER}, PrivateKey: key}}}
	err := errors.Join(writePEM(c.CA, "CERTIFICATE", caDER), writePEM(c.Cert, "CERTIFICATE", leafDER), writePEM(c.Key, "EC PRIVATE KEY", keyDER), c.trust(c.CA))
	return c, err
}

func writePEM(file, kind string, der []byte) error {
	return os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}

// trust replaces the CA that verifies servers.
func (c *Credentials) trust(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	c.CA, c.TLS.RootCAs = file, x509.NewCertPool()
	if !c.TLS.RootCAs.AppendCertsFromPEM(text) {
		return fmt.Errorf("%s contains no certificate", file)
	}
	return nil
}
