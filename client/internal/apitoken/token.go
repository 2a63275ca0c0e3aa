package apitoken

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"trivet/internal/textfile"
)

// maxTokenFile is the maximum size of a token file, in bytes.
const maxTokenFile = 64 << 10

// ReadFile returns the token in a UTF-8 or UTF-16 file, ignoring a byte order mark and surrounding
// white space. It also reports whether the file can be read again, which is false for a pipe.
func ReadFile(path string) (token string, again bool, err error) {
	f, err := os.Open(path)
	if err != nil {
		return "", true, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", true, err
	}
	again = info.Mode().IsRegular()
	data, err := io.ReadAll(io.LimitReader(f, maxTokenFile+1))
	if err == nil && len(data) > maxTokenFile {
		err = errors.New("token file is too large")
	}
	if err == nil {
		token, err = tokenIn(data)
	}
	if err != nil {
		return "", again, fmt.Errorf("%s: %w", path, err)
	}
	return token, again, nil
}

// tokenIn extracts the token from a file's contents, which must be a single word.
func tokenIn(data []byte) (string, error) {
	text, err := textfile.Decode(data)
	if err != nil {
		return "", err
	}
	words := strings.Fields(string(text))
	if len(words) != 1 {
		return "", fmt.Errorf("file must contain only a token, but has %d words", len(words))
	}
	if err := Check(words[0]); err != nil {
		return "", err
	}
	if strings.HasPrefix(words[0], Prefix) && !Valid(words[0]) {
		return "", errors.New("incomplete token: expected tv1., 16 hex digits, a dot and 43 characters")
	}
	return words[0], nil
}

// Check returns an error unless the token consists of visible ASCII characters, as its HTTP header requires.
func Check(token string) error {
	for i := range len(token) {
		if token[i] <= ' ' || token[i] > '~' {
			return fmt.Errorf("token byte %d is not a visible ASCII character", i)
		}
	}
	return nil
}

// Prefix starts every API token. The format is tv1.ID.SECRET, where SECRET is 32 random bytes in
// base64url and ID is the first 8 bytes of their SHA-256 in hex. The cluster stores only the hash.
const Prefix = "tv1."

// New returns the token for the given random bytes, and their hash in hex.
func New(random [32]byte) (token, hash string) {
	sum := sha256.Sum256(random[:])
	hash = hex.EncodeToString(sum[:])
	return Prefix + hash[:16] + "." + base64.RawURLEncoding.EncodeToString(random[:]), hash
}

// Valid reports whether text is a complete, well-formed API token.
func Valid(text string) bool {
	_, secret, _ := strings.Cut(strings.TrimPrefix(text, Prefix), ".")
	random, err := base64.RawURLEncoding.Strict().DecodeString(secret)
	if err != nil || len(random) != 32 {
		return false
	}
	token, _ := New([32]byte(random))
	return token == text
}
