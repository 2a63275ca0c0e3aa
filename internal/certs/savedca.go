package certs

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// ReadAuthority returns the CA, with its key, from the ca.crt and ca.key in a directory. It needs no other file, so
// the directory may be a member's or an operator's saved copy.
func ReadAuthority(dir string) (*Authority, error) {
	certPath, keyPath := filepath.Join(dir, CAFile), filepath.Join(dir, caKeyFile)
	if info, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) || err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory: specify one that contains %s and %s", dir, CAFile, caKeyFile)
	}
	key, err := readSecret(keyPath)
	switch {
	case errors.Is(err, fs.ErrNotExist) && KindOf(dir) == OfAll:
		return nil, forMember(dir, "")
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s is missing: use your saved copy, or a voter's directory", keyPath)
	case err != nil:
		return nil, err
	}
	bundle, err := os.ReadFile(certPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s is missing: copy it there from any client", certPath)
	} else if err != nil {
		return nil, explainRead(certPath, err)
	}
	return matchAuthority(certPath, bundle, keyPath, key)
}

// ParseAuthority is like ReadAuthority for the concatenated contents of ca.crt and ca.key. name identifies them
// in errors.
func ParseAuthority(name string, both []byte) (*Authority, error) {
	return matchAuthority(name, both, name, both)
}

// matchAuthority returns the CA whose certificate in bundle matches the key. A client's ca.crt may hold several
// certificates.
func matchAuthority(bundleName string, bundle []byte, keyName string, key []byte) (*Authority, error) {
	list, err := parseCerts(bundleName, bundle)
	if err != nil {
		return nil, err
	}
	if key, err = keyPEM(keyName, key); err != nil {
		return nil, err
	}
	if !bytes.Contains(key, []byte("PRIVATE KEY-----")) {
		return nil, fmt.Errorf("%s has no key: it should have a block that begins with -----BEGIN PRIVATE KEY-----", keyName)
	}
	for _, cert := range list {
		var pair tls.Certificate
		if pair, err = tls.X509KeyPair(pemOfCert(cert), key); err != nil {
			continue
		}
		if !cert.IsCA {
			return nil, fmt.Errorf("%s is not the key of a CA: use %s", keyName, caKeyFile)
		}
		return &Authority{Cert: cert, Key: pair.PrivateKey.(crypto.Signer)}, nil
	}
	return nil, fmt.Errorf("the key in %s matches no certificate in %s (%w): it may be from another cluster, or from before a rotation of the CA", keyName, bundleName, err)
}
