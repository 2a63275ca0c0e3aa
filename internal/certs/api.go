package certs

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"
)

func fillRandom(b []byte) error {
	_, err := rand.Read(b)
	return err
}

// renewAPI creates a new API key and certificate. The directory must have the CA key.
func (f *MemberDir) renewAPI(names []string, now time.Time) error {
	key, err := newKey()
	if err != nil {
		return err
	}
	cert, err := f.CA.SignAPI(f.ID, names, key.Public(), now)
	if err != nil {
		return err
	}
	return f.writeAPI(cert, key)
}

// unsavedError carries a new API certificate that could not be written, as on a full or read-only file system.
type unsavedError struct {
	pair  tls.Certificate
	cause error
}

func (e *unsavedError) Error() string { return e.cause.Error() }
func (e *unsavedError) Unwrap() error { return e.cause }

// writeAPI saves the API certificate and its key. It writes the certificate under a temporary name before it
// replaces the key, so that a crash or a full disk never leaves a key without its certificate. A running member
// that reads a mismatched pair retries. The error is an *unsavedError.
func (f *MemberDir) writeAPI(cert *x509.Certificate, key crypto.Signer) (err error) {
	defer func() {
		if err != nil {
			err = &unsavedError{tls.Certificate{Certificate: [][]byte{cert.Raw, f.CA.Cert.Raw}, PrivateKey: key, Leaf: cert}, err}
		}
	}()
	secret, err := pemOfKey(key)
	if err != nil {
		return err
	}
	// Include the CA, because joining members check its fingerprint.
	if err := writeFile(f.path(nextAPICertFile), pemOfCert(cert, f.CA.Cert), publicMode); err != nil {
		return err
	}
	if err := writeFile(f.path(apiKeyFile), secret, secretMode); err != nil {
		return err
	}
	return f.finishRenewal()
}

// finishRenewal renames the new API certificate into place. If a crash undoes the rename, the next start
// repeats it.
func (f *MemberDir) finishRenewal() error {
	return os.Rename(f.path(nextAPICertFile), f.path(apiCertFile))
}

// Renew issues a new API certificate for the current names plus the given ones. A running member
// reloads it within seconds.
func (f *MemberDir) Renew(names []string, now time.Time) (*x509.Certificate, error) {
	defer f.lock(context.Background())()
	f = f.current()
	if f.CA.Key == nil {
		return nil, fmt.Errorf("%s is missing: start the member to obtain its certificates from a voter or, if it is a voter, copy the file from another one", f.path(caKeyFile))
	}
	if cert, err := ReadCert(f.path(apiCertFile)); err == nil {
		names = append(Names(cert), names...)
	}
	if err := f.renewAPI(names, now); err != nil {
		return nil, err
	}
	return ReadCert(f.path(apiCertFile))
}

// ChangeAuthority switches a member to another CA, whose key must be present. It
// returns a new API certificate for the old names plus the given ones. The member keeps its own
// key, and gets the new CA key only if it had the old one.
//
// It needs only the member's key and certificate, so it can be retried after an interruption.
func ChangeAuthority(dir string, to *Authority, names []string, now time.Time) (*x509.Certificate, error) {
	if KindOf(dir) != OfMember {
		return nil, forMember(dir, "")
	}
	f := &MemberDir{Dir: dir, CA: &Authority{Cert: to.Cert}}
	defer f.lock(context.Background())()
	member, err := ReadPair(f.path(memberCertFile), f.path(memberKeyFile))
	if err != nil {
		return nil, err
	}
	old, err := ReadCert(f.path(memberCertFile))
	if err != nil {
		return nil, err
	}
	f.ID = MemberID(old)
	if _, err := os.Stat(f.path(caKeyFile)); err == nil {
		f.CA.Key = to.Key
	}
	if old, err := ReadCert(f.path(apiCertFile)); err == nil {
		names = append(Names(old), names...)
	}
	key := member.PrivateKey.(crypto.Signer)
	cert, err := to.SignMember(f.ID, key.Public(), now)
	if err != nil {
		return nil, err
	}
	apiKey, err := newKey()
	if err != nil {
		return nil, err
	}
	api, err := to.SignAPI(f.ID, names, apiKey.Public(), now)
	if err != nil {
		return nil, err
	}
	return api, errors.Join(f.write(cert, key), f.writeAPI(api, apiKey))
}

// Sign signs a certificate request with the CA key, locally or through another member.
type Sign func(ctx context.Context, request []byte) ([]byte, error)

// Request creates a key and a signing request for an API certificate.
func Request(id string, names []string) (request []byte, key crypto.Signer, err error) {
	if key, err = newKey(); err != nil {
		return nil, nil, err
	}
	template := &x509.CertificateRequest{}
	template.Subject.CommonName = id
	template.DNSNames, template.IPAddresses = split(names)
	request, err = x509.CreateCertificateRequest(rand.Reader, template, key)
	return request, key, err
}

// SignRequest issues an API certificate for the member with this ID.
func (f *MemberDir) SignRequest(id string, request []byte, now time.Time) ([]byte, error) {
	r, err := x509.ParseCertificateRequest(request)
	if err == nil {
		err = r.CheckSignature()
	}
	if err != nil {
		return nil, fmt.Errorf("the certificate request is corrupt: %w", err)
	}
	names := slices.Clone(r.DNSNames)
	for _, ip := range r.IPAddresses {
		names = append(names, ip.String())
	}
	cert, err := f.CA.SignAPI(id, names, r.PublicKey, now)
	if err != nil {
		return nil, err
	}
	return cert.Raw, nil
}

// Keep renews the API certificate after 60 days or when it lacks a name, until ctx is done. If the directory
// has no CA key, Keep calls the argument elsewhere to get the certificate signed; if that is nil, the renewal
// fails.
//
// A certificate that cannot be saved is passed directly to server. The one on disk then remains due for
// renewal, so the renewal is repeated every hour until the files can be written.
func (f *MemberDir) Keep(ctx context.Context, server *Server, names []string, elsewhere Sign, log *slog.Logger) {
	const soon, again = time.Second, time.Minute
	for retry := soon; ; {
		wait := f.untilRenewal(names, time.Now())
		if wait <= 0 {
			unlock := f.lock(ctx)
			err := ctx.Err()
			if err == nil {
				err = f.makeAPI(ctx, names, elsewhere)
			}
			unlock()
			if unsaved, ok := errors.AsType[*unsavedError](err); ok {
				if wrongDates := server.use(unsaved.pair, time.Now()); wrongDates != nil {
					log.Warn("cannot save the renewed API certificate, or use it: correct the clocks", "error", errors.Join(err, wrongDates))
					wait = again
				} else {
					log.Warn("cannot save the renewed API certificate; serving it from memory", "error", err)
					wait = time.Hour
				}
				retry = soon
			} else if err == nil {
				f.compareClocks(log)
				// If the signer's clock is far off, the new certificate is already due. Do not renew in a tight
				// loop.
				wait, retry = max(f.untilRenewal(names, time.Now()), again), soon
			} else if ctx.Err() == nil {
				log.Warn("cannot renew the API certificate; will retry", "error", err)
				wait, retry = retry, min(2*retry, again) // the voters may still be starting
			} else {
				return
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(wait, time.Hour)): // timers may not advance while the machine is suspended
		}
	}
}

// compareClocks warns if a newly issued certificate is invalid by the local clock.
func (f *MemberDir) compareClocks(log *slog.Logger) {
	if cert, err := ReadCert(f.path(apiCertFile)); err == nil {
		if err := CheckDates(cert, time.Now()); err != nil {
			log.Warn("the signing voter's clock differs: correct the clock of this machine, or of the voters", "error", err)
		}
	}
}

// CheckDates returns an error if an API certificate is expired or not yet valid.
func CheckDates(cert *x509.Certificate, now time.Time) error {
	if now.Before(cert.NotBefore) || now.After(cert.NotAfter) {
		return fmt.Errorf("the API's certificate is valid from %s to %s, but the current time is %s",
			cert.NotBefore.Format(time.DateOnly), cert.NotAfter.Format(time.DateOnly), now.Format(time.DateTime))
	}
	return nil
}

// untilRenewal returns the time until the API certificate is due for renewal. It is 0 if the certificate is
// unreadable, lacks a name or is not yet valid.
func (f *MemberDir) untilRenewal(names []string, now time.Time) time.Duration {
	cert, err := ReadCert(f.path(apiCertFile))
	if err != nil {
		return 0
	}
	have := Names(cert)
	wanted, addresses := split(names)
	for _, ip := range addresses {
		wanted = append(wanted, ip.String())
	}
	for _, name := range wanted {
		if !slices.Contains(have, name) {
			return 0
		}
	}
	if now.Before(cert.NotBefore) { // issued by a clock that was ahead
		return 0
	}
	return cert.NotAfter.Add(RenewAfter - APILifetime).Sub(now)
}

func (f *MemberDir) makeAPI(ctx context.Context, names []string, elsewhere Sign) error {
	f = f.current()
	if cert, err := ReadCert(f.path(apiCertFile)); err == nil {
		names = append(Names(cert), names...)
	}
	if f.CA.Key != nil {
		return f.renewAPI(names, time.Now())
	}
	if elsewhere == nil {
		return errors.New("only voters have the CA's key, and none was contacted")
	}
	request, key, err := Request(f.ID, names)
	if err != nil {
		return err
	}
	der, err := elsewhere(ctx, request)
	if err != nil {
		return fmt.Errorf("%s is missing, and a voter could not sign the certificate: %w", f.path(caKeyFile), err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return err
	}
	if err := cert.CheckSignatureFrom(f.current().CA.Cert); err != nil { // reread the CA: it may have been rotated during the signing, despite the lock
		return fmt.Errorf("the member that signed has another CA: %w", err)
	}
	return f.writeAPI(cert, key)
}

// API returns a Server with an API certificate for these names, and issues one if that is necessary and
// possible. It succeeds even if the directory is not writable, which Keep reports later.
func (f *MemberDir) API(names []string) (*Server, error) {
	defer f.lock(context.Background())()
	certPath, keyPath := f.path(apiCertFile), f.path(apiKeyFile)
	if pair, err := ReadPair(f.path(nextAPICertFile), keyPath); err == nil && f.finishRenewal() != nil {
		return newUnsavedServer(certPath, keyPath, pair), nil
	}
	if f.CA.Key != nil && f.untilRenewal(names, time.Now()) <= 0 {
		err := f.makeAPI(context.Background(), names, nil)
		if unsaved, ok := errors.AsType[*unsavedError](err); ok {
			return newUnsavedServer(certPath, keyPath, unsaved.pair), nil
		} else if err != nil {
			return nil, err
		}
	}
	return NewServer(certPath, keyPath)
}
