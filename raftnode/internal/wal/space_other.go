//go:build !linux

package wal

// reserve does nothing on this platform, and leaves preallocation to raft-wal.
func reserve(segmentFile, int64) error { return nil }

func reserved(segmentFile, int64) bool { return true }
