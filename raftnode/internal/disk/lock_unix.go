//go:build unix

package disk

import (
	"errors"
	"os"
	"syscall"
)

// TryLock locks f exclusively until it is closed. It returns false if another process holds the lock.
func TryLock(f *os.File) (bool, error) {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return false, nil
	}
	return err == nil, err
}
