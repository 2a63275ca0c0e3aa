package cli

import (
	"os"
	"syscall"
	"unsafe"
)

// Foreground returns the foreground process group of the terminal.
func Foreground(tty *os.File) (group int, err error) {
	var id int32
	err = terminalControl(tty, syscall.TIOCGPGRP, unsafe.Pointer(&id))
	return int(id), err
}

// SetForeground sets the foreground process group of the terminal. If the caller is not in the current
// foreground group, it must ignore SIGTTOU during the call.
func SetForeground(tty *os.File, group int) error {
	id := int32(group)
	return terminalControl(tty, syscall.TIOCSPGRP, unsafe.Pointer(&id))
}

func terminalControl(f *os.File, request uintptr, argument unsafe.Pointer) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var errno syscall.Errno
	err = conn.Control(func(fd uintptr) {
		_, _, errno = syscall.Syscall(syscall.SYS_IOCTL, fd, request, uintptr(argument))
	})
	if err == nil && errno != 0 {
		err = errno
	}
	return err
}
