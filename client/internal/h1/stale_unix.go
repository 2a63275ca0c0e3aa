//go:build unix

package h1

import (
	"net"
	"syscall"
)

// stale reports, without blocking, whether the peer has closed an idle connection or sent unsolicited data. It
// returns false for a connection that is not a socket.
func stale(conn net.Conn) bool {
	if counted, ok := conn.(*countedConn); ok {
		conn = counted.Conn
	}
	sys, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := sys.SyscallConn()
	if err != nil {
		return true
	}
	bad := true
	var b [1]byte
	err = raw.Control(func(fd uintptr) {
		_, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		bad = err != syscall.EAGAIN && err != syscall.EWOULDBLOCK && err != syscall.EINTR
	})
	return err != nil || bad
}
