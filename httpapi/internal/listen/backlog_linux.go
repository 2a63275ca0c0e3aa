package listen

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// queuedState returns the time since a new connection last received data, and whether the client has closed it.
func queuedState(nc net.Conn) (waited time.Duration, closed bool) {
	info := tcpInfo(nc)
	if info == nil { // the connection is served
		return 0, false
	}
	return time.Duration(info.Last_data_recv) * time.Millisecond, info.State == unix.BPF_TCP_CLOSE_WAIT || info.State == unix.BPF_TCP_CLOSE
}

// awaitReset reports whether the client resets the connection within limit. It returns false as soon as the client
// has acknowledged all written bytes. It polls, because the kernel signals no acknowledgments.
func awaitReset(nc net.Conn, limit time.Duration) bool {
	for end := time.Now().Add(limit); ; time.Sleep(time.Millisecond) {
		switch info := tcpInfo(nc); {
		case info == nil || info.State == unix.BPF_TCP_CLOSE:
			return true
		case info.Unacked == 0 && info.Notsent_bytes == 0, !time.Now().Before(end):
			return false
		}
	}
}

// tcpInfo returns the kernel's state of a TCP connection, or nil after any error.
func tcpInfo(nc net.Conn) (info *unix.TCPInfo) {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	_ = raw.Control(func(fd uintptr) {
		if got, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = got
		}
	})
	return info
}
