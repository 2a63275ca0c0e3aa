package wal

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// fdatasync syncs a file's data, and only the metadata needed to read it back.
func fdatasync(f segmentFile) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	cerr := conn.Control(func(fd uintptr) {
		for { // retry on EINTR, as os.File.Sync does
			if err = unix.Fdatasync(int(fd)); err != unix.EINTR {
				return
			}
		}
	})
	if err == nil {
		err = cerr
	}
	if err != nil {
		return &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
	}
	return nil
}
