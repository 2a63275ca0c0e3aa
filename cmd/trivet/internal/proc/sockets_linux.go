package proc

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// connection is the server's side of a TCP connection.
type connection struct {
	// unread is set if the server has yet to read data, and awaitsResponse if the peer was the last to send any.
	unread, awaitsResponse bool
	// closed is set if the server has closed the connection before its peer.
	closed       bool
	segmentsSent uint32
}

// diagRequest and diagMessage are inet_diag_req_v2 and inet_diag_msg, see sock_diag(7).
type (
	diagRequest struct {
		Header                          unix.NlMsghdr
		Family, Protocol, Extensions, _ uint8
		States                          uint32
		Port                            [2]byte
		_                               [46]byte
	}
	diagMessage struct {
		Family, State, _, _ uint8
		Port, PeerPort      [2]byte
		IP, PeerIP          [16]byte
		_                   [16]byte
		UnreadBytes         uint32
		_                   [12]byte
	}
)

const (
	// diagInfo is the attribute INET_DIAG_INFO, which has a tcp_info.
	diagInfo = 2
	// diagStates selects the connections that are established, or that the server has closed first.
	diagStates = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_FIN_WAIT1 | 1<<unix.BPF_TCP_FIN_WAIT2 | 1<<unix.BPF_TCP_TIME_WAIT
)

// connectionsAt returns the connections at a local port by their peers, including those that are not accepted yet.
func connectionsAt(ips []netip.Addr, port uint16) map[netip.AddrPort]connection {
	connections := map[netip.AddrPort]connection{}
	for _, data := range slices.Concat(listSockets(unix.AF_INET, port), listSockets(unix.AF_INET6, port)) {
		var m diagMessage
		size, err := binary.Decode(data, binary.NativeEndian, &m)
		addr := func(ip [16]byte) netip.Addr {
			if m.Family == unix.AF_INET {
				return netip.AddrFrom4([4]byte(ip[:]))
			}
			return netip.AddrFrom16(ip).Unmap()
		}
		if err != nil || !slices.ContainsFunc(ips, func(ip netip.Addr) bool { return ip.Unmap() == addr(m.IP) }) {
			continue
		}
		c := connection{closed: m.State != unix.BPF_TCP_ESTABLISHED}
		if !c.closed {
			info := tcpInfo(data[size:])
			c.unread, c.segmentsSent = m.UnreadBytes > 0, info.Data_segs_out
			c.awaitsResponse = info.Data_segs_in > 0 && (info.Data_segs_out == 0 || info.Last_data_recv < info.Last_data_sent) // both are ages
		}
		connections[netip.AddrPortFrom(addr(m.PeerIP), binary.BigEndian.Uint16(m.PeerPort[:]))] = c
	}
	return connections
}

// tcpInfo finds diagInfo among a message's attributes. The fields that the kernel lacks are zero.
func tcpInfo(attributes []byte) (info unix.TCPInfo) {
	for len(attributes) >= unix.SizeofRtAttr {
		size := max(int(binary.NativeEndian.Uint16(attributes)), unix.SizeofRtAttr)
		if binary.NativeEndian.Uint16(attributes[2:]) == diagInfo {
			copy(unsafe.Slice((*byte)(unsafe.Pointer(&info)), unix.SizeofTCPInfo), attributes[unix.SizeofRtAttr:min(size, len(attributes))])
		}
		attributes = attributes[min((size+3)&^3, len(attributes)):]
	}
	return info
}

// listSockets returns the kernel's message about each TCP socket of a family at a local port. An error, as on a host
// without IPv6, ends the list.
func listSockets(family uint8, port uint16) (list [][]byte) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	r := diagRequest{Family: family, Protocol: unix.IPPROTO_TCP, Extensions: 1 << (diagInfo - 1), States: diagStates}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST | unix.NLM_F_DUMP}
	binary.BigEndian.PutUint16(r.Port[:], port)
	request, _ := binary.Append(nil, binary.NativeEndian, r) // its size is fixed
	if _, err := unix.Write(fd, request); err != nil {
		return nil
	}
	for {
		buf := make([]byte, 32<<10) // the kernel's limit for one part of a dump
		n, err := unix.Read(fd, buf)
		if err != nil {
			return list
		}
		messages, _ := syscall.ParseNetlinkMessage(buf[:n])
		for _, m := range messages {
			if m.Header.Type != unix.SOCK_DIAG_BY_FAMILY { // the end of the dump, or an error
				return list
			}
			list = append(list, m.Data)
		}
	}
}
