package raftconf

import (
	"net"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"
)

// Incarnations
//
// A member that loses its data directory forgets its vote and the entries that it acknowledged. Restarted under
// the same ID, it could vote twice in a term, or help elect a leader that lacks committed entries. So each data
// directory gets a random ID, its incarnation. Members exchange incarnations in the handshake, and the
// configuration records one for each member. Since it is part of the configuration, nobody can learn of a
// member, or of its replacement, without also learning its incarnation.
//
// Votes and acknowledgments count only from the incarnation in the configuration (raftnode/admission.go). To
// Raft, a replaced directory is thus a different server, and its proofs for servers with durable storage hold.
//
// raft.Server has no field for this, so it is encoded in the address. raft only stores and compares addresses,
// because the transport resolves IDs itself (transport/transport.go). The forms are:
//
//	HOST:PORT                   the incarnation is unknown
//	HOST:PORT#INCARNATION       INCARNATION is 1 to 64 of 0-9, a-z, A-Z
//	HOST:PORT#INCARNATION.KEY   the member's public key is pinned too (key.go)
//
// A port is numeric, so a '#' after the last ':' is unambiguous. raft checks only whole addresses for
// duplicates; raftnode/memberchange.go keeps HOST:PORT unique.
//
// The incarnation is unknown in two cases:
//
//   - The member was added before it first ran. It does not vote until it has joined, which records its
//     incarnation.
//   - The configuration is from a version without incarnations. Each member then has its own recorded
//     (raftnode/reconcile.go).
//
// Until then, any incarnation counts that did not join after the caller's configuration (errIncarnationTooNew
// in raftnode). That is weaker, so removed directories must not be restarted during such an upgrade. A wiped
// member is still safe: it must bootstrap or join, and takes no part until a configuration includes it.

// ValidIncarnation reports whether s is a valid incarnation: 1 to 64 ASCII letters or digits. This version generates 20 hex
// digits. It avoids a regular expression because the leader calls it for follower reads.
func ValidIncarnation(s string) bool {
	if len(s) < 1 || len(s) > 64 {
		return false
	}
	for i := range len(s) {
		if c := s[i]; !('0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z') {
			return false
		}
	}
	return true
}

// ServerAddress encodes a member's address for a configuration. The incarnation and key are
// optional, but a key requires an incarnation.
func ServerAddress(peer, incarnation, key string) raft.ServerAddress {
	switch {
	case incarnation == "":
		return raft.ServerAddress(peer)
	case key == "":
		return raft.ServerAddress(peer + "#" + incarnation)
	}
	return raft.ServerAddress(peer + "#" + incarnation + "." + key)
}

// PeerOf returns a server's HOST:PORT.
func PeerOf(s raft.Server) string {
	peer, _, _ := SplitAddress(s.Address)
	return peer
}

// IncarnationOf returns a server's incarnation, or "" if it is unknown.
func IncarnationOf(s raft.Server) string {
	_, incarnation, _ := SplitAddress(s.Address)
	return incarnation
}

// SplitAddress is the inverse of ServerAddress.
func SplitAddress(a raft.ServerAddress) (peer, incarnation, key string) {
	peer = string(a)
	i := strings.LastIndexByte(peer, '#')
	if i < 0 || i < strings.LastIndexByte(peer, ':') {
		return peer, "", ""
	}
	incarnation, key, keyed := strings.Cut(peer[i+1:], ".")
	if !ValidIncarnation(incarnation) || keyed && !isKey(key) {
		return peer, "", ""
	}
	return peer[:i], incarnation, key
}

// IncarnationsOf returns the incarnations in a configuration, or nil if it has none.
func IncarnationsOf(conf raft.Configuration) map[string]string {
	var incarnations map[string]string
	for _, s := range conf.Servers {
		if incarnation := IncarnationOf(s); incarnation != "" {
			if incarnations == nil {
				incarnations = map[string]string{}
			}
			incarnations[string(s.ID)] = incarnation
		}
	}
	return incarnations
}

// MatchesIncarnation reports whether a configured server has the given incarnation. A server whose incarnation
// is unknown matches any.
func MatchesIncarnation(s raft.Server, incarnation string) bool {
	of := IncarnationOf(s)
	return of == "" || of == incarnation
}

// hasIncarnation reports whether a configuration includes the member with this ID and incarnation.
func hasIncarnation(conf raft.Configuration, id, incarnation string) bool {
	s, ok := ServerOf(conf, id)
	return ok && MatchesIncarnation(s, incarnation)
}

// IsAddress reports whether s is a HOST:PORT of at most maxAddress bytes, with a non-empty host and a non-zero
// numeric port.
func IsAddress(s string) bool {
	host, port, err := net.SplitHostPort(s)
	if err != nil || len(s) > maxAddress || host == "" {
		return false
	}
	number, err := strconv.ParseUint(port, 10, 16)
	return err == nil && number != 0
}

// maxAddress limits the length of HOST:PORT. A DNS name has at most 253 characters.
const maxAddress = 260
