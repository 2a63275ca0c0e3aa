// Package fsspace measures the space on a file system.
package fsspace

// Space is the capacity of a file system. The free amounts are those available without privileges.
type Space struct {
	FreeBytes, SizeBytes uint64
	// Inodes is 0 if the file system has no fixed number.
	FreeInodes, Inodes uint64
}
