// Package raftlog adapts a slog.Logger to raft's hclog.Logger. The log of entries is in packages wal and raftstore.
//
// It lowers each message by one level, because raft's info messages matter only for debugging, and its errors,
// such as an unreachable peer, are routine in a cluster. It also rate-limits repeated warnings.
package raftlog
