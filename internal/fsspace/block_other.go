//go:build unix && !linux

package fsspace

import "syscall"

// blockBytes returns the unit of the block counts.
func blockBytes(s *syscall.Statfs_t) uint64 { return uint64(s.Bsize) }
