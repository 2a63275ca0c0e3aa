// Package transport wraps hashicorp/raft's network transport.
//
//   - A follower's copy of an entry is counted only once both it and the leader's are synced.
//   - A message never commits an entry that it does not cover.
//
// transport.go explains each difference from raft's transport. appendstream.go sends entries, and
// receive.go receives them. snapshot.go does both for snapshots, and followers.go tracks their progress.
package transport
