package scsstore

import (
	"encoding/hex"
	"strings"
)

const (
	// The tokens of scs, hashed or not, are 32 bytes in unpadded URL-safe Base64.
	scsTokenBytes = 43
	scsAlphabet   = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

	// encodedMark begins the name of a token that is stored in hexadecimal.
	encodedMark = "#"
)

// key returns a token's key. A token comes from a cookie, so it is encoded if it could otherwise name a session of a
// store whose prefix overlaps this one's.
func (s *Store) key(token string) string {
	reachesLongerPrefix := len(token) > scsTokenBytes || strings.Contains(token, "/")
	reachesShorterPrefix := len(token) < scsTokenBytes && strings.Contains(scsAlphabet, s.prefix[len(s.prefix)-1:])
	if reachesLongerPrefix || reachesShorterPrefix || strings.HasPrefix(token, encodedMark) {
		return s.prefix + encodedMark + hex.EncodeToString([]byte(token))
	}
	return s.prefix + token
}

// token is the inverse of key. It reports false for a key of another store.
func (s *Store) token(key string) (token string, ok bool) {
	token = strings.TrimPrefix(key, s.prefix)
	if encoded, found := strings.CutPrefix(token, encodedMark); found {
		decoded, err := hex.DecodeString(encoded)
		if err != nil {
			return "", false
		}
		token = string(decoded)
	}
	return token, s.key(token) == key
}
