package main

import (
	"archive/tar"
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"trivet/internal/atomicfile"
	"trivet/internal/certs"
)

// The operator's directory (--dir) has these entries:
//
//	.gitignore    keeps the directory out of version control
//	admin/        ca.crt, token and endpoints, as from trivet cert init
//	ca/           ca.crt and ca.key, for rebuilding a lost cluster
//	next-ca.pem   the new CA and its key, during a rotation
//	secret.json   the Secret NAME-certs, until Kubernetes has it
//
// That Secret has each member's certificate directory as ID.tar.

// firstTokenFile has the hash of the token that a member accepts after it has bootstrapped a cluster.
const firstTokenFile = "first-token"

func (c *cluster) certsSecret() string { return c.name + "-certs" }

func encodeCerts(list ...*x509.Certificate) (text []byte) {
	for _, cert := range list {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return text
}

func encodeKey(ca *certs.Authority) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(ca.Key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// writeFiles writes private files below dir, each one atomically.
func writeFiles(dir string, files map[string][]byte) error {
	for name, data := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if err := atomicfile.Write(path, data, atomicfile.Options{}); err != nil {
			return err
		}
	}
	return nil
}

// saveCA writes the copy of a CA, and makes it the only one that the admin trusts.
func saveCA(dir string, ca *certs.Authority) error {
	key, err := encodeKey(ca)
	if err != nil {
		return err
	}
	cert := encodeCerts(ca.Cert)
	return writeFiles(dir, map[string][]byte{"ca/ca.key": key, "ca/ca.crt": cert, "admin/ca.crt": cert})
}

// issue returns the data of the Secret NAME-certs, and the initial admin token. It covers the largest cluster,
// because the size may not be known yet. If firstToken is not nil, it replaces the hash of that token.
func (c *cluster) issue(ca *certs.Authority, firstToken []byte) (archives map[string][]byte, token []byte, err error) {
	dir, err := os.MkdirTemp("", "kubectl-trivet")
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(dir)
	var hosts []certs.Host
	for _, id := range c.ids(maxMembers) {
		hosts = append(hosts, certs.Host{ID: id, Names: []string{c.host(id)}})
	}
	if err := ca.Init(dir, hosts, time.Now()); err != nil {
		return nil, nil, err
	}
	archives = map[string][]byte{}
	for _, h := range hosts {
		member := filepath.Join(dir, h.ID)
		if firstToken != nil {
			if err := os.WriteFile(filepath.Join(member, firstTokenFile), firstToken, 0o600); err != nil {
				return nil, nil, err
			}
		}
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		if err := errors.Join(w.AddFS(os.DirFS(member)), w.Close()); err != nil {
			return nil, nil, err
		}
		archives[h.ID+".tar"] = archive.Bytes()
	}
	token, err = os.ReadFile(filepath.Join(dir, "admin", certs.TokenFile))
	return archives, token, err
}

// archived returns a file of the first member from the Secret NAME-certs.
func (c *cluster) archived(s *secret, name string) ([]byte, error) {
	key := c.ids(1)[0] + ".tar"
	for r := tar.NewReader(bytes.NewReader(s.Data[key])); ; {
		header, err := r.Next()
		if err != nil {
			return nil, fmt.Errorf("the Secret %s has no %s in %s", s.Metadata.Name, name, key)
		}
		if filepath.Clean(header.Name) == name {
			return io.ReadAll(r)
		}
	}
}
