//go:build unix

package cputime

import (
	"syscall"
	"time"
)

// Used returns the process's total user and system CPU time.
func Used() (time.Duration, bool) {
	var u syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), err == nil
}
