package listen

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// queuedState returns the time since a new connection last received data, and whether the client has closed it.
func queuedState(nc net.Conn) (waited time.Duration, closed bool) {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return 0, false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0, false
	}
	_ = raw.Control(func(fd uintptr) { // on any error, the connection is served
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			waited = time.Duration(info.Last_data_recv) * time.Millisecond
			closed = info.State == unix.BPF_TCP_CLOSE_WAIT || info.State == unix.BPF_TCP_CLOSE
		}
	})
	return waited, closed
}
