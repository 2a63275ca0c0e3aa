package load

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// A Timer sleeps with microsecond precision. In an idle process, time.Sleep rounds up to a
// millisecond, which is longer than most requests take. It is not safe for concurrent use.
type Timer struct {
	fd   int
	file *os.File
}

// NewTimer returns a Timer, which the caller must close.
func NewTimer() (*Timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	return &Timer{fd, os.NewFile(uintptr(fd), "timer")}, nil
}

// Sleep blocks for at least d.
func (t *Timer) Sleep(d time.Duration) error {
	if d <= 0 {
		return nil
	}
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		return os.NewSyscallError("timerfd_settime", err)
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}

func (t *Timer) Close() error { return t.file.Close() }
