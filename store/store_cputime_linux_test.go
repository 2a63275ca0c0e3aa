package store

import (
	"syscall"
	"time"
	"unsafe"
)

// threadTime returns the CPU time of the calling thread. For a goroutine locked to its thread, the difference
// of two calls is its own CPU time.
func threadTime() time.Duration {
	const threadClock = 3 // CLOCK_THREAD_CPUTIME_ID
	var t syscall.Timespec
	_, _, _ = syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, threadClock, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano())
}
