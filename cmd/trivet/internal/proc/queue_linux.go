package proc

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// AwaitQueueProgress returns true once the server at a local address reads a request that had to wait, which
// distinguishes a server with a backlog from a hung one. It returns false when ctx is done.
//
// A request has waited if two consecutive samples found it unread. One is not enough, because a server may read every
// request at once, and then never respond.
func AwaitQueueProgress(ctx context.Context, address string, interval time.Duration) bool {
	var local []string
	var previous, waited map[string]bool
	for {
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return false
		}
		if local == nil {
			local = socketAddresses(ctx, address)
		}
		current, waiting := connectionsAt(local), map[string]bool{}
		for peer, unread := range current {
			if waited[peer] && !unread {
				return true
			}
			waiting[peer] = unread && previous[peer]
		}
		previous, waited = current, waiting
	}
}

// socketAddresses returns the ways in which /proc/net/tcp and tcp6 can spell HOST:PORT.
func socketAddresses(ctx context.Context, address string) (spellings []string) {
	host, portText, _ := net.SplitHostPort(address)
	port, _ := strconv.Atoi(portText)
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for _, ip := range ips {
		for _, form := range []netip.Addr{ip.Unmap(), netip.AddrFrom16(ip.As16())} {
			var text strings.Builder
			for word := range slices.Chunk(form.AsSlice(), 4) {
				fmt.Fprintf(&text, "%08X", binary.NativeEndian.Uint32(word))
			}
			spellings = append(spellings, fmt.Sprintf("%s:%04X", text.String(), port))
		}
	}
	return spellings
}

// connectionsAt maps the peer of each established connection at one of the local addresses to whether the connection
// has unread data. It includes connections that are not accepted yet. See proc_net(5).
func connectionsAt(local []string) map[string]bool {
	const established = "01"
	unread := map[string]bool{}
	for _, path := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(path) // tcp6 is missing without IPv6
		for line := range strings.Lines(string(table)) {
			// The fields are a number, the local address, the peer, the state, and TX_QUEUE:RX_QUEUE.
			if f := strings.Fields(line); len(f) > 4 && f[3] == established && slices.Contains(local, f[1]) {
				unread[f[2]] = !strings.HasSuffix(f[4], ":00000000")
			}
		}
	}
	return unread
}
