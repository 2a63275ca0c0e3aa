package wal

import (
	"cmp"
	"syscall"
)

// reserve allocates the space of a sparse file. raft-wal silently creates one if a signal interrupts
// fallocate, and a snapshot could then take the space of the active segment.
func reserve(f segmentFile, size int64) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := conn.Control(func(fd uintptr) {
		var s syscall.Stat_t
		if err = syscall.Fstat(int(fd), &s); err != nil || s.Blocks*512 >= size {
			return
		}
		for range 10 { // each attempt may start over, and a profiler's signals never stop
			if err = syscall.Fallocate(int(fd), 0, 0, size); err != syscall.EINTR {
				return
			}
		}
	})
	return cmp.Or(err, controlErr)
}
