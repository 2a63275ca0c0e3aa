//go:build unix

package httpapi

import "syscall"

// writeNonblocking writes as much of b as the socket accepts immediately, and returns that count.
func writeNonblocking(fd uintptr, b []byte) int {
	n, _ := syscall.Write(int(fd), b)
	return max(n, 0)
}
