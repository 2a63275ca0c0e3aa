//go:build unix

package atomicfile

import (
	"os"
	"syscall"
)

// ownerOf returns the owner of a directory. ok is false if it is unknown or the process does not run as root.
func ownerOf(dir string) (uid, gid int, ok bool) {
	if os.Geteuid() != 0 {
		return 0, 0, false
	}
	info, err := os.Stat(dir)
	if err != nil {
		return 0, 0, false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(stat.Uid), int(stat.Gid), true
}
