package raftconf

import (
	"net"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"
)

// A member whose data folder is gone has forgotten its vote and what it has
// acknowledged. Started over an empty folder under its old id, it could vote
// again in the same term, or help to elect a leader that lacks what it once
// helped to commit. So each data folder has a name of its own, its incarnation,
// drawn at random when it is made; members tell each other in the handshake; and
// the configuration says which folder of each id is the member. It comes with
// every entry and every snapshot that makes a member one, so nobody can know of
// a member without its folder, nor of a removal and an addition of its id without
// the new one.
//
// An acknowledgement or a vote is counted by a configuration, and only from the
// folder that this one has (admission.go). Then the folder is a part of the
// member's name as far as Raft is concerned, and what Raft proves of servers that
// lose nothing holds: a folder that was replaced is another server, that was
// removed, and the one in its place a new one, that was added.
//
// raft has no room for that in a server but its address, which it passes on, and
// compares, and does not use: this program finds the address of an id by itself
// (transport/transport.go). So a configuration's address is
//
//	HOST:PORT             of a member without a known folder
//	HOST:PORT#FOLDER      of any other; FOLDER is 1 to 64 of 0-9, a-z, A-Z
//	HOST:PORT#FOLDER.KEY  of one that is known by its public key too (key.go)
//
// A port is a number, so that there is a '#' behind the last ':' in the second
// form alone. raft keeps addresses apart as it sees them, with their folders; that
// two members do not have the same HOST:PORT is seen to in memberchange.go.
//
// What has no folder is a member that somebody added before it ever ran, which
// does not vote (it gets its folder when it asks to be let in, and is promoted
// after that), and all of a configuration of a version before there were folders
// in it. Those cannot take an address with a folder for one, so nothing writes
// folders before the state has LevelIncarnations; the first members of a new cluster
// tell each other that they know it (bootstrap.go). From that level on each member
// that has no folder asks to have its own written down (reconcile.go). Until then any
// folder counts for it that was let in no later than this member knows
// (raftnode's errLaterFolder). That is less than a named one gives: who upgrades from such a
// version is not to start removed folders again meanwhile. A wiped one is safe all
// the same: it is one of the first of a new cluster or one that joins, and neither
// takes part before a configuration has it.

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

// PeerOf is a server's peer address.
func PeerOf(s raft.Server) string {
	peer, _, _ := SplitAddress(s.Address)
	return peer
}

// IncarnationOf returns a server's incarnation, or "" if it is unknown.
func IncarnationOf(s raft.Server) string {
	_, incarnation, _ := SplitAddress(s.Address)
	return incarnation
}

// SplitAddress is the reverse of ServerAddress.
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

// MatchesIncarnation reports whether a configured server matches a member's incarnation.
func MatchesIncarnation(s raft.Server, incarnation string) bool {
	of := IncarnationOf(s)
	return of == "" || of == incarnation
}

// hasIncarnation says whether a configuration has a member with this folder.
func hasIncarnation(conf raft.Configuration, id, incarnation string) bool {
	s, ok := ServerOf(conf, id)
	return ok && MatchesIncarnation(s, incarnation)
}

// IsAddress reports whether peers could dial an address.
func IsAddress(s string) bool {
	host, port, err := net.SplitHostPort(s)
	if err != nil || len(s) > maxAddress || host == "" {
		return false
	}
	number, err := strconv.ParseUint(port, 10, 16)
	return err == nil && number != 0
}

// maxAddress bounds HOST:PORT: a name of the DNS has at most 253 characters.
const maxAddress = 260
