// Package raftconf tracks Raft configurations (configurations.go), and encodes each member's data
// directory incarnation (incarnation.go) and public key (key.go) in its address. It also derives
// cluster IDs from the members (clusterid.go).
//
// A member is identified by its ID and incarnation together. One that lost its directory has
// forgotten its vote, so Raft must treat it as a different server.
package raftconf
