//go:build !unix

package disk

// statfs reports the space as unknown.
func statfs(string) (free, size uint64) { return 0, 0 }
