package scsstore

import (
	"encoding/base64"
	"encoding/hex"
	"regexp"
	"strings"
)

// Releases before 0.10 stored a session under its token. This file has their mapping between tokens and keys.

const (
	// The tokens of scs, hashed or not, are 32 bytes in unpadded URL-safe Base64.
	scsTokenBytes = 43

	// encodedMark begins the name of a token that is stored in hexadecimal.
	encodedMark = "#hex:"
)

// nestedSession matches the keys that the stores for Express and Django write below a longer prefix.
var nestedSession = regexp.MustCompile(`/[\w-]{32}(\.next)?$`)

// oldKey returns a token's old key. A token comes from a cookie, so it is encoded if it could otherwise name a session of a
// store whose prefix overlaps this one's. The result is empty if the token could name a hashed key.
func (s *Store) oldKey(token string) string {
	key := s.prefix + token
	if strings.Contains(key, hashMark) {
		return ""
	}
	ofOtherSCSStore := len(token) != scsTokenBytes && endsInSCSToken(key)
	if ofOtherSCSStore || nestedSession.MatchString(token) || strings.Contains(token, encodedMark) {
		return s.prefix + encodedMark + hex.EncodeToString([]byte(token))
	}
	return key
}

// endsInSCSToken reports whether a key consists of some prefix and a token that scs could have generated. It rules out
// hexadecimal text and UUIDs, which fewer than one in 2^63 of those tokens resemble.
func endsInSCSToken(key string) bool {
	if len(key) <= scsTokenBytes {
		return false
	}
	tail := key[len(key)-scsTokenBytes:]
	_, err := base64.RawURLEncoding.Strict().DecodeString(tail)
	return err == nil && strings.Trim(tail, "0123456789abcdefABCDEF-") != ""
}

// oldToken is the inverse of oldKey. It reports false for a key of another store.
func (s *Store) oldToken(key string) (token string, ok bool) {
	token = strings.TrimPrefix(key, s.prefix)
	if encoded, found := strings.CutPrefix(token, encodedMark); found {
		decoded, err := hex.DecodeString(encoded)
		if err != nil {
			return "", false
		}
		token = string(decoded)
	}
	return token, s.oldKey(token) == key
}
