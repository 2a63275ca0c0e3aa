package peer

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
)

// A continuous flood locks no member out, even if it comes from that member's own address.
func TestConnectionFloodLocksNoMemberOut(t *testing.T) {
	for _, from := range []string{"stranger", "n2"} {
		t.Run("from "+from, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sn := memnet.New()
				n1, other := portPair(t, sn)
				n2 := other("c1", "n2")
				ctx, cancel := context.WithCancel(t.Context())
				wait := sn.Flood(ctx, from, memnet.Addr("n1"), 2*maxHandshakes)
				time.Sleep(time.Second) // virtual
				for range 20 {
					c, err := n2.Dial(t.Context(), StreamRequests, "n1")
					require.NoError(t, err)
					n2.Release(c)
					require.LessOrEqual(t, len(n1.Connections()), maxHandshakes+2)
					time.Sleep(20 * time.Millisecond) // virtual
				}
				cancel()
				wait()
				n2.Close()
			})
		})
	}
}

// Eviction takes a slot from the source with the most, so a slow member keeps its own.
func TestConnectionFloodEvictsOnlyItsOwnConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sn := memnet.New()
		portPair(t, sn)
		slow, err := sn.Dial(t.Context(), "n2", memnet.Addr("n1"))
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		wait := sn.Flood(ctx, "stranger", memnet.Addr("n1"), 2*maxHandshakes)
		time.Sleep(helloTimeout - time.Millisecond) // virtual
		hello := &trivetpb.Hello{Protocol: peerProtocol, ClusterId: "c1", From: "n2", To: "n1"}
		require.NoError(t, writeHello(slow, hello, StreamRequests))
		var reply trivetpb.HelloReply
		require.NoError(t, readHello(slow, &reply))
		require.Empty(t, reply.Refused)
		cancel()
		wait()
		slow.Close()
	})
}

func TestConnectionSourceIsAnAddressOrIPv6Prefix(t *testing.T) {
	for remote, want := range map[string]string{
		"192.0.2.7:80":            "192.0.2.7",
		"[::ffff:192.0.2.7]:80":   "192.0.2.7",
		"[2001:db8:1:2:3:4::]:80": "2001:db8:1:2::/64",
		"[2001:db8:1:2:ff::]:80":  "2001:db8:1:2::/64",
		"[fe80::1%eth0]:80":       "fe80::/64",
		"n1:1":                    "n1",
		"@":                       "@",
	} {
		require.Equal(t, want, source(remoteConn{remote: memnet.Address(remote)}), remote)
	}
}

type remoteConn struct {
	net.Conn
	remote net.Addr
}

func (c remoteConn) RemoteAddr() net.Addr { return c.remote }
