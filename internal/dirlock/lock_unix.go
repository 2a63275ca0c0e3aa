//go:build unix

package dirlock

import (
	"errors"
	"os"
	"syscall"
)

// tryLock returns false only if the lock is held elsewhere.
func tryLock(dir *os.File) bool {
	return !errors.Is(syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}
