package cluster

import (
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"syscall"
)

// dialer returns the member that opened an accepted connection, or nobody if it has closed it since.
// All members have the same IP address, so it looks for the owner of the socket.
func (c *Cluster) dialer(conn net.Conn) int {
	inode, err := socketInode(conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr))
	if err != nil {
		fmt.Fprintln(os.Stderr, "identify a peer connection:", err)
	}
	if inode == 0 {
		return nobody
	}
	socket := fmt.Sprintf("socket:[%d]", inode)
	for i := range c.members {
		p := c.members[i].Process()
		if p == nil {
			continue
		}
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.PID())) // the pattern is valid
		for _, fd := range descriptors {
			if link, err := os.Readlink(fd); err == nil && link == socket {
				return i
			}
		}
	}
	return nobody
}

// socketInode looks up a TCP socket with sock_diag(7), and returns 0 if it is closed. Reading
// /proc/net/tcp instead takes so long on a busy machine that the members' handshakes time out.
func socketInode(local, remote *net.TCPAddr) (uint32, error) {
	const (
		sockDiagByFamily = 20
		inodeOffset      = 68 // in struct inet_diag_msg
	)
	request := struct { // a header and struct inet_diag_req_v2
		Header           syscall.NlMsghdr
		Family, Protocol uint8
		_                [6]byte
		SrcPort, DstPort [2]byte
		Src, Dst         [16]byte
		_                uint32
		Cookie           uint64
	}{Family: syscall.AF_INET, Protocol: syscall.IPPROTO_TCP, Cookie: math.MaxUint64}
	request.Header = syscall.NlMsghdr{Len: uint32(binary.Size(request)), Type: sockDiagByFamily, Flags: syscall.NLM_F_REQUEST}
	binary.BigEndian.PutUint16(request.SrcPort[:], uint16(local.Port))
	binary.BigEndian.PutUint16(request.DstPort[:], uint16(remote.Port))
	copy(request.Src[:], local.IP.To4())
	copy(request.Dst[:], remote.IP.To4())

	fd, err := syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, syscall.NETLINK_INET_DIAG)
	if err != nil {
		return 0, err
	}
	kernel := os.NewFile(uintptr(fd), "sock_diag")
	defer kernel.Close()
	if err := binary.Write(kernel, binary.NativeEndian, request); err != nil {
		return 0, err
	}
	response := make([]byte, 4096)
	size, err := kernel.Read(response)
	if err != nil {
		return 0, err
	}
	messages, err := syscall.ParseNetlinkMessage(response[:size])
	if err != nil || messages[0].Header.Type != sockDiagByFamily {
		return 0, err
	}
	return binary.NativeEndian.Uint32(messages[0].Data[inodeOffset:]), nil
}
