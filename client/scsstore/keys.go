package scsstore

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"regexp"
	"strings"
	"sync"
	"time"
)

const (
	// hashMark begins the name of a session's key. No cookie can contain a semicolon, so even a store that takes
	// tokens for names cannot be given a listed name as a cookie.
	hashMark = "sha256;"

	// listingLifetime is how long the results of AllCtx are remembered. It must exceed the duration of an Iterate.
	listingLifetime = time.Hour
)

var hashedName = regexp.MustCompile(`^` + hashMark + `[0-9a-f]{64}$`)

// key returns the key of a token's session.
func (s *Store) key(token string) string {
	sum := sha256.Sum256([]byte(token))
	return s.prefix + hashMark + hex.EncodeToString(sum[:])
}

// keysForWrite returns the key and the old key for a token, or for a name that AllCtx has returned in place of one.
// The old key is empty if there can be none.
func (s *Store) keysForWrite(token string) (key, oldKey string, isName bool) {
	token = s.listed.resolve(token)
	if hashedName.MatchString(token) {
		return s.prefix + token, "", true
	}
	return s.key(token), s.oldKey(token), false
}

// listedName returns what AllCtx reports as the token of a key. It reports false for a key of another store.
func (s *Store) listedName(key string) (name string, ok bool) {
	if name = strings.TrimPrefix(key, s.prefix); hashedName.MatchString(name) {
		return name, true
	}
	return s.oldToken(key)
}

// listings remembers the names that AllCtx has returned. With HashTokenInStore, scs hashes such a name before it
// passes it back, so a Destroy within Iterate would otherwise end no session.
type listings struct {
	mu        sync.Mutex
	bySCSHash map[string]listing
}

type listing struct {
	name string
	at   time.Time
}

func (l *listings) remember(sessions map[string][]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(l.bySCSHash, func(_ string, e listing) bool { return now.Sub(e.at) > listingLifetime })
	for name := range sessions {
		sum := sha256.Sum256([]byte(name))
		l.bySCSHash[base64.RawURLEncoding.EncodeToString(sum[:])] = listing{name, now}
	}
}

// resolve returns the listed name of which token is the hash, or else token itself.
func (l *listings) resolve(token string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e, ok := l.bySCSHash[token]; ok {
		return e.name
	}
	return token
}
