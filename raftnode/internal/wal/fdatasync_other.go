//go:build !linux

package wal

// fdatasync falls back to a full sync. Not every platform has fdatasync, and on macOS only what Sync does
// reaches the disk.
func fdatasync(f segmentFile) error { return f.Sync() }
