//go:build unix

package fsspace

import "syscall"

// Of measures the file system that contains path. It blocks if that file system hangs.
func Of(path string) (Space, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(path, &s); err != nil {
		return Space{}, err
	}
	return fromStatfs(&s), nil
}

func fromStatfs(s *syscall.Statfs_t) Space {
	block := blockBytes(s)
	return Space{FreeBytes: uint64(s.Bavail) * block, SizeBytes: uint64(s.Blocks) * block, FreeInodes: uint64(s.Ffree), Inodes: uint64(s.Files)}
}
