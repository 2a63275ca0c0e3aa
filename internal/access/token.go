package access

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"strconv"
	"strings"

	"trivet/internal/trivetpb"
)

// Token is an immutable API token, prepared for permission checks.
type Token struct {
	*trivetpb.APIToken
	of [Enqueue + 1]rules // the token's rules, indexed by Kind
}

// New returns the Token for a stored record. m must not be modified afterwards.
func New(m *trivetpb.APIToken) *Token {
	t := &Token{APIToken: m}
	for kind := range t.of {
		t.of[kind] = rulesOf(m.Rules, Kind(kind))
	}
	return t
}

// A secret is a token's text:
//
//	tv1.ID.SECRET
//
// SECRET is 32 random bytes in base64url. The cluster stores only their SHA-256, whose first 8
// bytes in hexadecimal are the ID. The ID reveals nothing about the secret, and 256 random bits
// make a slow hash unnecessary.
const (
	// SecretPrefix begins the text of every token.
	SecretPrefix = "tv1."

	secretBytes = 32
	idDigits    = 16
)

// ErrMalformed is returned for a malformed token. Its message does not include the input, which may be secret.
var ErrMalformed = errors.New("the token is incomplete: expected tv1., 16 digits, a dot and 43 characters")

// Secret returns the text of a token with these random bytes, and their hash.
func Secret(random [secretBytes]byte) (text string, hash [sha256.Size]byte) {
	hash = sha256.Sum256(random[:])
	return SecretPrefix + FormatID(IDOf(hash[:])) + "." + base64.RawURLEncoding.EncodeToString(random[:]), hash
}

// IsSecret reports whether the text has a Trivet token's prefix. Other credentials may be meant for
// a proxy.
func IsSecret(text string) bool { return strings.HasPrefix(text, SecretPrefix) }

// ParseSecret returns the ID and hash of a token. It does not check that the token exists.
func ParseSecret(text string) (id uint64, hash [sha256.Size]byte, err error) {
	rest, ok := strings.CutPrefix(text, SecretPrefix)
	digits, secret, dot := strings.Cut(rest, ".")
	var random [secretBytes]byte
	if !ok || !dot || len(secret) != base64.RawURLEncoding.EncodedLen(secretBytes) {
		return 0, hash, ErrMalformed
	}
	if _, err := base64.RawURLEncoding.Strict().Decode(random[:], []byte(secret)); err != nil {
		return 0, hash, ErrMalformed
	}
	hash = sha256.Sum256(random[:])
	if id, err = ParseID(digits); err != nil || id != IDOf(hash[:]) {
		return 0, hash, ErrMalformed
	}
	return id, hash, nil
}

// IDOf returns the ID of the token with this hash, which must have 32 bytes.
func IDOf(hash []byte) uint64 { return binary.BigEndian.Uint64(hash) }

// FormatID formats a token ID for display.
func FormatID(id uint64) string {
	digits := strconv.FormatUint(id, 16)
	return strings.Repeat("0", idDigits-len(digits)) + digits
}

// ParseID is the inverse of FormatID.
func ParseID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 16, 64)
	if err != nil || len(text) != idDigits || id == 0 {
		return 0, errors.New("a token ID has 16 lowercase hexadecimal digits")
	}
	return id, nil
}

// Is reports, in constant time, whether the token has this hash.
func (t *Token) Is(hash [sha256.Size]byte) bool {
	return subtle.ConstantTimeCompare(t.Hash, hash[:]) == 1
}
