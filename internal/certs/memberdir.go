package certs

import (
	"bytes"
	"context"
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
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

// Host describes a member: the names and addresses for its API certificate, and its API URL.
type Host struct {
	ID    string
	Names []string
	API   string
}

// Init creates dir with a new CA and a subdirectory for each host and the admin. It fails if dir is
// not empty, so that no CA is overwritten.
func Init(dir string, hosts []Host, now time.Time) error {
	ca, err := NewAuthority(now)
	if err != nil {
		return err
	}
	return ca.Init(dir, hosts, now)
}

// Init is like the package-level Init, but uses this CA, so clients that already trust it also trust the new
// cluster.
func (a *Authority) Init(dir string, hosts []Host, now time.Time) error {
	if a.Cert.NotAfter.Before(forever) { // all peer connections would fail once the CA expired
		return fmt.Errorf("the CA %q expires, so trivet cert init did not create it: to use certificates of your own CA, see trivet serve --tls-cert", a.Cert.Subject.CommonName)
	}
	if found, err := os.ReadDir(dir); err == nil && len(found) > 0 {
		return fmt.Errorf("%s is not empty: choose another directory with --dir, or remove it if its cluster no longer exists; to add a host to a cluster, use trivet token join", dir)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var random [32]byte
	if err := fillRandom(random[:]); err != nil {
		return err
	}
	secret, hash := access.Secret(random)
	for _, h := range hosts {
		f := &MemberDir{Dir: filepath.Join(dir, h.ID), ID: h.ID, CA: a}
		if err := f.create(h.Names, now); err != nil {
			return err
		}
		if err := writeFile(f.path(firstTokenFile), []byte(hex.EncodeToString(hash[:])+"\n"), secretMode); err != nil {
			return err
		}
	}
	admin := filepath.Join(dir, adminDir)
	if err := os.MkdirAll(admin, dirMode); err != nil {
		return err
	}
	var endpoints []string
	for _, h := range hosts {
		endpoints = append(endpoints, h.API+"\n")
	}
	return errors.Join(
		writeFile(filepath.Join(admin, EndpointsFile), []byte(strings.Join(endpoints, "")), publicMode),
		writeFile(filepath.Join(admin, CAFile), pemOfCert(a.Cert), publicMode),
		writeFile(filepath.Join(admin, TokenFile), []byte(secret+"\n"), secretMode),
	)
}

// MemberDir is a member's certificate directory.
type MemberDir struct {
	Dir string
	ID  string
	CA  *Authority
	// Member is the peer certificate and its key.
	Member tls.Certificate
}

func (f *MemberDir) path(name string) string { return filepath.Join(f.Dir, name) }

// create creates a member's directory. It needs the CA key.
func (f *MemberDir) create(names []string, now time.Time) error {
	if err := os.MkdirAll(f.Dir, dirMode); err != nil {
		return err
	}
	member, err := newKey()
	if err != nil {
		return err
	}
	cert, err := f.CA.SignMember(f.ID, member.Public(), now)
	if err != nil {
		return err
	}
	if err := f.write(cert, member); err != nil {
		return err
	}
	return f.renewAPI(names, now)
}

// write saves the peer certificate, the CA certificate and their keys. CAFile is written last, because it marks
// the directory as complete.
func (f *MemberDir) write(cert *x509.Certificate, key crypto.Signer) error {
	secret, err := pemOfKey(key)
	if err != nil {
		return err
	}
	errs := []error{
		writeFile(f.path(memberKeyFile), secret, secretMode),
		writeFile(f.path(memberCertFile), pemOfCert(cert), publicMode),
	}
	if f.CA.Key != nil {
		secret, err := pemOfKey(f.CA.Key)
		errs = append(errs, err)
		if err == nil {
			errs = append(errs, writeFile(f.path(caKeyFile), secret, secretMode))
		}
	}
	f.Member = tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return writeFile(f.path(CAFile), pemOfCert(f.CA.Cert), publicMode)
}

// Open reads a member's directory, and checks that the CA and the peer certificate match each other and their
// keys. If id is not empty, the peer certificate must belong to that member.
func Open(dir, id string) (*MemberDir, error) {
	f := &MemberDir{Dir: dir}
	defer f.lock(context.Background())()
	if err := f.read(id); err != nil {
		return nil, err
	}
	return f, nil
}

func (f *MemberDir) read(id string) error {
	cert, err := ReadCert(f.path(CAFile))
	if errors.Is(err, fs.ErrNotExist) || (err == nil && KindOf(f.Dir) != OfMember) {
		return forMember(f.Dir, id)
	}
	if err != nil {
		return err
	}
	f.CA = &Authority{Cert: cert}
	// Check the CA key first, because its exposure matters most.
	if _, err := readSecret(f.path(caKeyFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if f.Member, err = ReadPair(f.path(memberCertFile), f.path(memberKeyFile)); err != nil {
		return err
	}
	if f.Member.Leaf == nil {
		if f.Member.Leaf, err = x509.ParseCertificate(f.Member.Certificate[0]); err != nil {
			return fmt.Errorf("%s is corrupt: %w", f.path(memberCertFile), err)
		}
	}
	if err := f.Member.Leaf.CheckSignatureFrom(cert); err != nil {
		return fmt.Errorf("%s is not signed by the CA in %s: the directory mixes files of two clusters", f.path(memberCertFile), f.path(CAFile))
	}
	f.ID = MemberID(f.Member.Leaf)
	if id != "" && f.ID != id {
		return fmt.Errorf("%s is the directory of member %s, and this is %s: set --certs to the directory of %s", f.Dir, f.ID, id, id)
	}
	pair, err := ReadPair(f.path(CAFile), f.path(caKeyFile))
	switch {
	case errors.Is(err, fs.ErrNotExist): // a replica has no CA key
	case err != nil:
		return err
	default:
		f.CA.Key = pair.PrivateKey.(crypto.Signer)
	}
	return nil
}

// MemberID returns the member ID in a certificate, or "" if it has none.
func MemberID(cert *x509.Certificate) string {
	for _, u := range cert.URIs {
		if id, ok := strings.CutPrefix(u.Opaque, "member:"); ok && u.Scheme == "trivet" {
			return id
		}
	}
	return ""
}

// FirstToken returns the hash of a new cluster's initial token, or nil if there is none.
func (f *MemberDir) FirstToken() ([]byte, error) {
	data, err := readSecret(f.path(firstTokenFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	hash, err := hex.DecodeString(strings.TrimSpace(string(data)))
	if err != nil || len(hash) != sha256.Size {
		return nil, fmt.Errorf("%s is corrupt: remove it, and create an admin token with trivet token reset", f.path(firstTokenFile))
	}
	return hash, nil
}

// RemoveFirstToken removes the hash of the initial token, unless new certificates have replaced it with another.
func (f *MemberDir) RemoveFirstToken(hash []byte) error {
	if current, err := f.FirstToken(); err != nil || !bytes.Equal(current, hash) {
		return err
	}
	return os.Remove(f.path(firstTokenFile))
}

// Names returns the names and addresses in a certificate.
func Names(cert *x509.Certificate) []string {
	names := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}
