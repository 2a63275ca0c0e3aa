//go:build !unix

package httpapi

// writeNonblocking writes nothing on this platform, so the watch's own goroutine sends the frame.
func writeNonblocking(uintptr, []byte) int { return 0 }
