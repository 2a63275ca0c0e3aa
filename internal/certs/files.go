package certs

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"trivet/internal/atomicfile"
	"trivet/internal/manual"
	"trivet/internal/textfile"
)

// These are the files in a client's directory. A member's directory also has CAFile.
const (
	CAFile = "ca.crt"
	// TokenFile holds the client's API token.
	TokenFile = "token"
	// EndpointsFile lists member URLs, one per line.
	EndpointsFile = "endpoints"
)

// The other files in a member's directory.
const (
	caKeyFile      = "ca.key"
	memberCertFile = "member.crt"
	memberKeyFile  = "member.key"
	apiCertFile    = "api.crt"
	apiKeyFile     = "api.key"
	firstTokenFile = "first-token"

	// nextAPICertFile exists only during a renewal, or after one was interrupted.
	nextAPICertFile = "api.crt.next"
)

func pemOfCert(certs ...*x509.Certificate) (b []byte) {
	for _, c := range certs {
		b = append(b, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return b
}

func pemOfKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// writeFile atomically replaces a file. The file inherits the owner of its directory, because root may renew the
// certificates of a member that runs as another user.
func writeFile(path string, data []byte, mode fs.FileMode) error {
	return atomicfile.Write(path, data, atomicfile.Options{Mode: mode, InheritOwner: true})
}

const (
	secretMode = 0o600
	publicMode = 0o644
	dirMode    = 0o700
)

// ReadCerts returns the certificates in a file; there is at least one.
func ReadCerts(path string) ([]*x509.Certificate, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, explainRead(path, err)
	}
	return parseCerts(path, data)
}

func parseCerts(path string, data []byte) (list []*x509.Certificate, err error) {
	if data, err = asPEM(path, data); err != nil {
		return nil, err
	}
	for {
		var block *pem.Block
		block, data = pem.Decode(data)
		switch {
		case block == nil && len(list) == 0:
			return nil, fmt.Errorf("%s has no certificate: it should have a block that begins with -----BEGIN CERTIFICATE-----", path)
		case block == nil:
			return list, nil
		case block.Type != "CERTIFICATE":
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s is corrupt: %w", path, err)
		}
		list = append(list, cert)
	}
}

// ReadCert returns the first certificate of a file.
func ReadCert(path string) (*x509.Certificate, error) {
	list, err := ReadCerts(path)
	if err != nil {
		return nil, err
	}
	return list[0], nil
}

// ReadPool returns the certificates in a file as a pool of trusted roots.
func ReadPool(path string) (*x509.CertPool, error) {
	list, err := ReadCerts(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, cert := range list {
		pool.AddCert(cert)
	}
	return pool, nil
}

// ReadPair reads a certificate and its key, and sets Leaf. It rejects a key file whose permissions are too
// open; see isPrivate.
func ReadPair(certPath, keyPath string) (tls.Certificate, error) {
	cert, err := os.ReadFile(certPath)
	if err != nil {
		return tls.Certificate{}, explainRead(certPath, err)
	}
	if cert, err = asPEM(certPath, cert); err != nil {
		return tls.Certificate{}, err
	}
	if bytes.Contains(cert, []byte("PRIVATE KEY-----")) && !bytes.Contains(cert, []byte("CERTIFICATE-----")) {
		return tls.Certificate{}, fmt.Errorf("%s has a key, and should have a certificate: are the two files swapped?", certPath)
	}
	key, err := readSecret(keyPath)
	if err == nil {
		key, err = keyPEM(keyPath, key)
	}
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return pair, fmt.Errorf("%s and %s do not match (%w): copy both again from their source", certPath, keyPath, err)
	}
	return pair, nil
}

// keyPEM is like asPEM for a private key, and also rejects a key that is protected by a passphrase.
func keyPEM(path string, data []byte) ([]byte, error) {
	key, err := asPEM(path, data)
	if bytes.Contains(key, []byte("BEGIN ENCRYPTED PRIVATE KEY")) || bytes.Contains(key, []byte("Proc-Type: 4,ENCRYPTED")) {
		return nil, fmt.Errorf("%s is protected by a passphrase: write it without one, with openssl pkey -in %[1]s -out FILE", path)
	}
	return key, err
}

// asPEM converts a file's content to what pem.Decode expects: UTF-8 without a byte order mark. It rejects DER.
func asPEM(path string, data []byte) ([]byte, error) {
	var der asn1.RawValue
	if rest, err := asn1.Unmarshal(data, &der); err == nil && len(rest) == 0 && der.Tag == asn1.TagSequence {
		return nil, fmt.Errorf("%s is in the binary format DER: convert it to PEM, with openssl x509 -inform der for a certificate, or openssl pkey -inform der for a key", path)
	}
	text, err := io.ReadAll(textfile.NewReader(bytes.NewReader(data))) // text outside PEM blocks need not be UTF-8
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// isPrivate reports whether a key file's permissions are strict enough. Root may share a key with a
// group, which is how Kubernetes mounts a Secret for a process that does not run as root.
func isPrivate(mode fs.FileMode, ownedByRoot bool) bool {
	if ownedByRoot {
		mode &^= 0o040
	}
	return mode&0o077 == 0
}

// readSecret reads a file. It fails if the file's permissions are too open; see isPrivate.
func readSecret(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, explainRead(path, err)
	}
	if mode := info.Mode().Perm(); !isPrivate(mode, ownedByRoot(info)) {
		mend := "chmod 600 " + path
		if dir := filepath.Dir(path); KindOf(dir) == OfMember { // a member's directory holds other secrets too
			mend = "chmod -R go= " + dir
		}
		return nil, fmt.Errorf("%s is readable by other users (%v): run %s%s", path, mode, mend, afterLeak(path))
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, explainRead(path, err)
	}
	return data, nil
}

// afterLeak returns advice for a key that may have been exposed. Only the CA key calls for a new CA.
func afterLeak(path string) string {
	switch filepath.Base(path) {
	case memberKeyFile:
		return "; if it may have been exposed, remove the member and add it again with trivet token join"
	case caKeyFile:
		return "; if it may have been exposed, the cluster needs a new CA (see " + manual.Page("rotate-the-ca.md") + ")"
	case apiKeyFile:
		return "; if it may have been exposed, run trivet cert renew " + filepath.Dir(path)
	}
	return ""
}

// explainRead rewords the error for a missing or inaccessible file. It returns other errors unchanged.
func explainRead(path string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s is missing: %w", path, fs.ErrNotExist)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%s belongs to another user: run this as that user, or change the owner with chown: %w", path, fs.ErrPermission)
	}
	return err
}
