package raftconf

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
)

// A cluster ID has 16 hex digits. The first eight come from the origin, a hash of the initial
// cluster and the cluster token. The last eight are unique to one bootstrap or recovery. Clusters
// that were bootstrapped before level 7 use the whole origin as their ID.
const (
	ClusterIDLen = 16
	OriginLen    = 8
)

// OriginOf returns the origin: the provisional cluster ID that initial members present to each other until they
// bootstrap. addresses maps their IDs to their peer addresses.
func OriginOf(addresses map[string]string, token string) string {
	return hashMembers(fmt.Sprintf("trivet cluster 1\n%q\n", token), addresses)
}

// BootstrapID returns the ID of the cluster that is bootstrapped with the given incarnations.
func BootstrapID(origin string, incarnations map[string]string) string {
	return DeriveID(origin, "trivet bootstrap 1\n", incarnations)
}

// DeriveID returns a new ID with the same origin as from.
func DeriveID(from, salt string, members map[string]string) string {
	prefix := from[:min(OriginLen, len(from))]
	return prefix + hashMembers(salt+from, members)[len(prefix):]
}

func hashMembers(salt string, members map[string]string) string {
	h := sha256.New()
	fmt.Fprint(h, salt)
	for _, id := range slices.Sorted(maps.Keys(members)) {
		fmt.Fprintf(h, "%q %q\n", id, members[id])
	}
	return hex.EncodeToString(h.Sum(nil))[:ClusterIDLen]
}
