package loadcmd

import "syscall"

// tmpfsMagic is TMPFS_MAGIC in statfs(2).
const tmpfsMagic = 0x01021994

// isTmpfs reports whether the files in a directory occupy memory.
func isTmpfs(dir string) bool {
	var s syscall.Statfs_t
	return syscall.Statfs(dir, &s) == nil && s.Type == tmpfsMagic
}
