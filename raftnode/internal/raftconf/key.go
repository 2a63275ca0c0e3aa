package raftconf

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/hashicorp/raft"
)

// A member that speaks TLS has a key pair, and the configuration has the SHA-256 of its public key: the
// member is pinned. From that entry on, nobody else is taken for it, whatever certificate he shows, and
// the dates in its certificate mean nothing: a member that was off for a year comes back. The entry that
// removes a member takes its pin away.
//
// A member has no pin before the state has LevelKeys, or before it was started with a certificate. Each
// member asks to have its own written down (raftnode/reconcile.go). Until then, the CA of the cluster
// answers for it: raftnode/secure.go.

// isKey reports whether s has the form of a pin: a SHA-256 in hex, in lower case.
func isKey(s string) bool {
	if len(s) != 64 {
		return false
	}
	for i := range len(s) {
		if c := s[i]; !('0' <= c && c <= '9' || 'a' <= c && c <= 'f') {
			return false
		}
	}
	return true
}

// KeyOf returns the pin of a public key, given as the SubjectPublicKeyInfo in DER that certificates have.
func KeyOf(spki []byte) string {
	sum := sha256.Sum256(spki)
	return hex.EncodeToString(sum[:])
}

// PinOf returns the public key by which a server of a configuration is known, "" if there is none.
func PinOf(s raft.Server) string {
	_, _, key := SplitAddress(s.Address)
	return key
}

// AllPinned reports whether a configuration has the public keys of all its members.
func AllPinned(conf raft.Configuration) bool {
	for _, s := range conf.Servers {
		if PinOf(s) == "" {
			return false
		}
	}
	return len(conf.Servers) > 0
}
