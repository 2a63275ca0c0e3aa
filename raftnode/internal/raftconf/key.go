package raftconf

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/hashicorp/raft"
)

// A member is pinned once the configuration holds the SHA-256 of its TLS public key. From that entry on, only
// that key authenticates it, whatever certificate a peer presents. The certificate's validity period is
// ignored, so a member can return after a year offline. Removing the member removes its pin.
//
// A member has no pin until it runs with a certificate. It then requests its own (raftnode/reconcile.go).
// Until then, the cluster's CA authenticates it (raftnode/secure.go).

// isKey reports whether s is a valid pin: a SHA-256 hash in lowercase hex.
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

// KeyOf returns the pin for a DER-encoded SubjectPublicKeyInfo.
func KeyOf(spki []byte) string {
	sum := sha256.Sum256(spki)
	return hex.EncodeToString(sum[:])
}

// PinOf returns a server's pin, or "" if it has none.
func PinOf(s raft.Server) string {
	_, _, key := SplitAddress(s.Address)
	return key
}

// AllPinned reports whether a configuration has members, and all are pinned.
func AllPinned(conf raft.Configuration) bool {
	for _, s := range conf.Servers {
		if PinOf(s) == "" {
			return false
		}
	}
	return len(conf.Servers) > 0
}
