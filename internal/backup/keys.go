package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"filippo.io/age"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Keys encrypt a backup, and decrypt it. Whoever writes backups needs only the recipients, which are public.
type Keys struct {
	Recipients []age.Recipient
	Identities []age.Identity
}

// ParseRecipients parses public keys as age-keygen prints them: age1…
func ParseRecipients(texts []string) ([]age.Recipient, error) {
	var all []age.Recipient
	for _, text := range texts {
		if strings.HasPrefix(strings.ToUpper(text), "AGE-SECRET-KEY-") {
			return nil, errors.New("that is a secret key: a recipient is a public key, which begins with age1")
		}
		r, err := age.ParseRecipients(strings.NewReader(text))
		if err != nil {
			return nil, fmt.Errorf("%q is no public key as age-keygen prints one: age1…", text)
		}
		all = append(all, r...)
	}
	return all, nil
}

// ReadIdentities reads a file that age-keygen has made.
func ReadIdentities(path string) ([]age.Identity, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	// Editors add a byte order mark, and PowerShell saves what age-keygen prints as UTF-16.
	identities, err := age.ParseIdentities(transform.NewReader(file, unicode.BOMOverride(transform.Nop)))
	if err != nil {
		return nil, fmt.Errorf("%s is no file with a secret key as age-keygen makes one: %w", path, err)
	}
	return identities, nil
}

// CheckPair is for whoever writes backups. It refuses identities that cannot read what is written for the recipients,
// and identities without recipients, since nothing would be encrypted then.
func (k Keys) CheckPair() error {
	switch {
	case len(k.Identities) == 0:
		return nil
	case !k.encrypts():
		return errors.New("--age-identity only decrypts: to encrypt, give --age-recipient too, which age-keygen -y prints")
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
		return errors.New("--age-identity has no key that belongs to an --age-recipient: age-keygen -y prints those that do")
	}
	return nil
}

func (k Keys) encrypts() bool { return len(k.Recipients) > 0 }

// canRead reports whether what is encrypted by these keys can be read with them.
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

// errNoIdentity is the error for an encrypted object if there is no identity.
var errNoIdentity = errors.New("it is encrypted: give --age-identity FILE, the secret key that belongs to the --age-recipient of the backup")

func (k Keys) decrypt(r io.Reader) (io.Reader, error) {
	if len(k.Identities) == 0 {
		return nil, errNoIdentity
	}
	plain, err := age.Decrypt(r, k.Identities...)
	var none *age.NoIdentityMatchError
	if errors.As(err, &none) {
		return nil, errors.New("it is encrypted for another key than that in --age-identity")
	}
	return plain, err
}
