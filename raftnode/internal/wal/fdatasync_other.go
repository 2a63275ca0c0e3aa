//go:build !linux

package wal

// fdatasync falls back to File.Sync. Not every platform has fdatasync, and on macOS only the full sync that
// File.Sync requests flushes the disk's cache.
func fdatasync(f segmentFile) error { return f.Sync() }
