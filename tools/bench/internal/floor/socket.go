package floor

import (
	"errors"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Socket is the file descriptor of a connection whose calls block, and which Go's runtime does not poll.
type Socket int

// Detach closes a connection for Go's runtime, and returns it as a Socket, which must be closed.
func Detach(conn *net.TCPConn) (Socket, error) {
	defer conn.Close()
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	var fd int
	if closed := raw.Control(func(own uintptr) { fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) }); closed != nil || err != nil {
		return 0, errors.Join(closed, os.NewSyscallError("fcntl", err))
	}
	if err := unix.SetNonblock(fd, false); err != nil {
		return 0, errors.Join(os.NewSyscallError("fcntl", err), unix.Close(fd))
	}
	return Socket(fd), nil
}

// SetTimeout makes each read and write fail that has waited for so long.
func (s Socket) SetTimeout(d time.Duration) error {
	limit := unix.NsecToTimeval(d.Nanoseconds())
	return os.NewSyscallError("setsockopt", errors.Join(
		unix.SetsockoptTimeval(int(s), unix.SOL_SOCKET, unix.SO_RCVTIMEO, &limit),
		unix.SetsockoptTimeval(int(s), unix.SOL_SOCKET, unix.SO_SNDTIMEO, &limit)))
}

// Read implements io.Reader.
func (s Socket) Read(b []byte) (int, error) {
	for {
		switch n, err := unix.Read(int(s), b); {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return 0, os.NewSyscallError("read", err)
		case n == 0 && len(b) > 0:
			return 0, io.EOF
		default:
			return n, nil
		}
	}
}

// Write implements io.Writer.
func (s Socket) Write(b []byte) (written int, err error) {
	for written < len(b) {
		n, err := unix.Write(int(s), b[written:])
		if err != nil && !errors.Is(err, unix.EINTR) {
			return written, os.NewSyscallError("write", err)
		}
		written += max(n, 0)
	}
	return written, nil
}

// Close closes the connection.
func (s Socket) Close() error { return unix.Close(int(s)) }
