package proc

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"time"
)

// AwaitQueueProgress returns true once the server at a local address reads or responds to a request that had to wait,
// which distinguishes a server with a backlog from a hung one. It returns false when ctx is done.
//
// A request has waited if two consecutive samples found it at the same stage. One is not enough, because a server may
// read every request at once, and then never respond.
func AwaitQueueProgress(ctx context.Context, address string, interval time.Duration) bool {
	host, portText, _ := net.SplitHostPort(address)
	port, _ := strconv.ParseUint(portText, 10, 16)
	var ips []netip.Addr
	var older, previous map[netip.AddrPort]connection
	for {
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return false
		}
		if ips == nil {
			ips, _ = net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		}
		current := connectionsAt(ips, uint16(port))
		for peer, now := range current {
			was := previous[peer]
			read := was.unread && !now.unread
			responded := was.awaitsResponse && (now.closed || now.segmentsSent != was.segmentsSent)
			if was == older[peer] && (read || responded) {
				return true
			}
		}
		older, previous = previous, current
	}
}
