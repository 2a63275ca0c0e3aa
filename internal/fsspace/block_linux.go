package fsspace

import "syscall"

// blockBytes returns the unit of the block counts. Linux's f_bsize is only the preferred transfer size.
func blockBytes(s *syscall.Statfs_t) uint64 { return uint64(s.Frsize) }
