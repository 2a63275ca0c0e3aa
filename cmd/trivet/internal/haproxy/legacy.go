package haproxy

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
)

// Earlier versions generated slots with an IP address instead of a host name. HAProxy does not restore
// the address of such a slot on reload, and those configurations also send a down owner's requests,
// with its token, to other instances.

// revokedToken replaces a down owner's token in a legacy configuration. It never matches a partition's token,
// because the creation of the pool takes an earlier token than any partition ownership.
const revokedToken = 1

// legacyChanges returns the edits that bring a legacy configuration up to date.
func (p *followed) legacyChanges() []string {
	count := strconv.Itoa(len(p.slots))
	changes := []string{
		fmt.Sprintf(`in backend %s, replace "server-template %s %s 127.0.0.1:1 disabled" with "%s", or a reload loses the instances' hosts`,
			p.Name, p.Prefix, count, slotsLine(p.Prefix, count)),
		fmt.Sprintf(`move "load-server-state-from-file global" from defaults to backend %s`, p.Name),
		fmt.Sprintf(`replace "frontend %s" with "frontend %[1]s:in", or HAProxy 3.3 and later do not start`, p.Name),
		`in defaults, add "timeout tunnel 1h" for WebSockets and "option forwardfor" for X-Forwarded-For`,
		fmt.Sprintf(`in backend %s, raise "timeout check 500ms" if health checks can be slower`, p.Name),
	}
	if p.owners != nil {
		changes = append(changes,
			fmt.Sprintf(`in backend %s, add "option persist" and "no option redispatch", or a token can reach instances other than its owner`, p.Name),
			`in "set-var(txn.partition)", replace "req.hdr(NAME)" with "req.fhdr(NAME,1)", or put "url_dec" before "crc32" if the key is part of the URL`)
	}
	return changes
}

// survivesLegacyReload reports whether an instance at host is still reached after a reload resets its legacy
// slot to 127.0.0.1. That is assumed for this machine's own addresses, except loopback addresses other than
// 127.0.0.1.
func survivesLegacyReload(host string, local []net.Addr) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil || ip.IsLoopback() {
		return host == "127.0.0.1"
	}
	return slices.ContainsFunc(local, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip.AsSlice())
	})
}
