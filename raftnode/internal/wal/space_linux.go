package wal

import (
	"cmp"
	"syscall"
)

// reserve allocates the space of a sparse file. raft-wal silently creates one if a signal interrupts
// fallocate, and a snapshot could then take the space of the active segment.
func reserve(f segmentFile, size int64) error {
	if reserved(f, size) {
		return nil
	}
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := conn.Control(func(fd uintptr) {
		for range 10 { // limit the retries: each may start over, and a profiler's signals never stop
			if err = syscall.Fallocate(int(fd), 0, 0, size); err != syscall.EINTR {
				return
			}
		}
	})
	return cmp.Or(err, controlErr)
}

// reserved reports whether size bytes of a file are known to be allocated.
func reserved(f segmentFile, size int64) bool {
	info, err := f.Stat()
	if err != nil {
		return false
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && s.Blocks*512 >= size
}
