//go:build !linux

package hosttune

// CalmMonitor does nothing on platforms other than Linux.
func CalmMonitor() {}
