package snapshotdir

import (
	"os"

	"golang.org/x/sys/unix"
)

// setDirect sets or clears O_DIRECT of a file that has no other status flags. A file system without direct writes refuses to set it (fcntl(2)).
func setDirect(f *os.File, on bool) error {
	flags := 0
	if on {
		flags = unix.O_DIRECT
	}
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETFL, flags)
	return os.NewSyscallError("fcntl", err)
}
