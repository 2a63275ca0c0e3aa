package httpapi

import (
	"syscall"
	"time"
)

// processTime returns the process's user and system CPU time, which is steadier than wall time on a shared
// machine.
func processTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
