package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"filippo.io/age"

	"trivet/internal/textfile"
)

// Keys encrypt and decrypt a backup. Writing requires only the recipients, which are public.
type Keys struct {
	Recipients []age.Recipient
	Identities []age.Identity
}

// ParseRecipients parses age public keys (age1…).
func ParseRecipients(texts []string) ([]age.Recipient, error) {
	var all []age.Recipient
	for _, text := range texts {
		if strings.HasPrefix(strings.ToUpper(text), "AGE-SECRET-KEY-") {
			return nil, errors.New("got a secret key, but a recipient must be a public key (age1…)")
		}
		//lint:ignore SA1019 the replacement refuses X25519 keys, with which existing backups are encrypted
		r, err := age.ParseRecipients(strings.NewReader(text))
		if err != nil {
			return nil, fmt.Errorf("%q is not an age public key (age1…)", text)
		}
		all = append(all, r...)
	}
	return all, nil
}

// ReadIdentities reads an identity file created by age-keygen.
func ReadIdentities(path string) ([]age.Identity, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	// Accept a byte order mark, which editors add, and UTF-16, which PowerShell's redirection writes.
	identities, err := age.ParseIdentities(textfile.NewReader(file))
	if err != nil {
		return nil, fmt.Errorf("%s is not an age identity file: %w", path, err)
	}
	return identities, nil
}

// CheckPair validates a writer's keys. It rejects identities of which none matches a recipient, and identities
// without recipients, which would leave the backup unencrypted.
func (k Keys) CheckPair() error {
	switch {
	case len(k.Identities) == 0:
		return nil
	case !k.encrypts():
		return errors.New("--age-identity only decrypts: to encrypt, also specify --age-recipient (age-keygen -y prints it)")
	}
	var trial bytes.Buffer
	w, err := k.encrypt(&trial)
	if err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	if _, err := k.decrypt(&trial); err != nil {
		return errors.New("--age-identity does not match any --age-recipient: age-keygen -y prints the matching recipients")
	}
	return nil
}

func (k Keys) encrypts() bool { return len(k.Recipients) > 0 }

// canRead reports whether these keys can read the objects that they write.
func (k Keys) canRead() bool { return !k.encrypts() || len(k.Identities) > 0 }

// encrypt returns a writer that encrypts to w, if there are recipients. Closing it does not close w.
func (k Keys) encrypt(w io.Writer) (io.WriteCloser, error) {
	if !k.encrypts() {
		return nopCloser{w}, nil
	}
	return age.Encrypt(w, k.Recipients...)
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

var (
	errNoIdentity    = errors.New("the object is encrypted: specify --age-identity FILE with the secret key for the backup's --age-recipient")
	errWrongIdentity = errors.New("the object is encrypted with a key that is not in --age-identity")
)

// lacksKey reports whether err means that none of the identities can decrypt an object.
func lacksKey(err error) bool {
	return errors.Is(err, errNoIdentity) || errors.Is(err, errWrongIdentity)
}

func (k Keys) decrypt(r io.Reader) (io.Reader, error) {
	if len(k.Identities) == 0 {
		return nil, errNoIdentity
	}
	plain, err := age.Decrypt(r, k.Identities...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return nil, errWrongIdentity
	}
	return plain, err
}
