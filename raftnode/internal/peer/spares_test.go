package peer

import (
	"net"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memnet"
)

func TestRaftDialUsesPreopenedSpareStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, other := portPair(t, memnet.New())
		n2 := other("c1", "n2")
		defer n2.Close()
		go func() {
			for {
				if _, err := (RaftStreams{n1}).Accept(); err != nil {
					return
				}
			}
		}()
		fill := func() {
			for {
				enough, err := n2.AddSpare(t.Context(), "n1")
				require.NoError(t, err)
				if enough {
					return
				}
			}
		}
		dial := func() net.Conn {
			c, err := RaftStreams{n2}.Dial(raft.ServerAddress("n1"), DialTimeout)
			require.NoError(t, err)
			return c
		}
		fill()
		require.Len(t, n2.Connections(), SparesPerMember)
		first, second := dial(), dial()
		require.Len(t, n2.Connections(), SparesPerMember, "they were open before")
		third := dial()
		require.Len(t, n2.Connections(), SparesPerMember+1, "no spare stream was left")
		for _, c := range []net.Conn{first, second, third} {
			_, err := c.Write([]byte("raft"))
			require.NoError(t, err)
			c.Close()
		}

		fill()
		n2.DropSpares("n1")
		require.Empty(t, n2.Connections())
		dial().Close()

		// Spares that the port has closed are not handed out.
		fill()
		for c := range n2.Conns {
			n2.Release(c)
		}
		c := dial()
		_, err := c.Write([]byte("raft"))
		require.NoError(t, err)
		c.Close()
	})
}
