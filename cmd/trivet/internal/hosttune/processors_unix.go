//go:build unix

package hosttune

import (
	"syscall"
	"time"
)

// processorTime returns the process's total user and system CPU time.
func processorTime() (time.Duration, bool) {
	var u syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), err == nil
}
