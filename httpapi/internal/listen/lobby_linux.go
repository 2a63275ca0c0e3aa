package listen

import (
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// socketsOf returns nil unless l is a TCP listener.
func socketsOf(l net.Listener) sockets {
	tcp, ok := l.(*net.TCPListener)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	return linuxSockets{raw}
}

type linuxSockets struct{ listener syscall.RawConn }

func (s linuxSockets) accept() (fd int, from netip.Addr, ok bool) {
	_ = s.listener.Control(func(listener uintptr) { // fails once the listener is closed
		accepted, address, err := syscall.Accept4(int(listener), syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC)
		fd, ok = accepted, err == nil
		switch a := address.(type) {
		case *syscall.SockaddrInet4:
			from = netip.AddrFrom4(a.Addr)
		case *syscall.SockaddrInet6:
			from = netip.AddrFrom16(a.Addr)
		}
	})
	return fd, from, ok
}

func (linuxSockets) peek(fd int, buf []byte) []byte {
	n, _, err := syscall.Recvfrom(fd, buf, syscall.MSG_PEEK)
	if err != nil {
		return nil
	}
	return buf[:n]
}

func (linuxSockets) closed(fds []int) []bool {
	polled, closed := make([]unix.PollFd, len(fds)), make([]bool, len(fds))
	for i, fd := range fds {
		polled[i] = unix.PollFd{Fd: int32(fd), Events: unix.POLLRDHUP}
	}
	_, _ = unix.Poll(polled, 0) // after an error, all count as open until the next call
	for i := range polled {
		closed[i] = polled[i].Revents != 0
	}
	return closed
}

func (linuxSockets) open(fd int) (net.Conn, error) {
	f := os.NewFile(uintptr(fd), "connection")
	defer f.Close()
	nc, err := net.FileConn(f)
	if err == nil && nc.RemoteAddr() == nil { // unlike Accept, FileConn asks the kernel for the address, which is gone after a reset
		nc.Close()
		return nil, syscall.ECONNRESET
	}
	return nc, err
}

func (linuxSockets) drop(fd int) { _ = syscall.Close(fd) }
