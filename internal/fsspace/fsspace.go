// Package fsspace measures the space on a file system.
package fsspace

import (
	"errors"
	"syscall"
)

// Space is the capacity of a file system. The free amounts are those available without privileges.
type Space struct {
	FreeBytes, SizeBytes uint64
	// Inodes is 0 if the file system has no fixed number of inodes.
	FreeInodes, Inodes uint64
}

// Exhausted reports whether a write failed for lack of space, on the file system or in the user's quota.
func Exhausted(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
