package raftnode

import (
	"net"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memnet"
)

// A member whose others are near takes it into account, one whose others are far does not.
func TestWhoLooksWhetherItIsCrowded(t *testing.T) {
	for _, far := range []bool{false, true} {
		n, err := openAlone(t, filepath.Join(t.TempDir(), "data"), func(c *Config) {
			if far {
				c.Timing = TimingWAN
			}
		})
		require.NoError(t, err)
		if far {
			require.Nil(t, n.proposer.CPUContended)
		} else {
			n.contention.High.Store(true)
			require.True(t, n.proposer.CPUContended())
			require.True(t, n.Stats().Crowded)
		}
		closeNode(t, n)
	}
}

// Otherwise the load of the machine would change what happens in a test in virtual time.
func TestAMemberInMemoryDoesNotLookWhetherItIsCrowded(t *testing.T) {
	n, err := openAlone(t, filepath.Join(t.TempDir(), "data"), func(c *Config) { c.PeerListener = inMemory{c.PeerListener} })
	require.NoError(t, err)
	defer closeNode(t, n)
	require.Nil(t, n.proposer.CPUContended)
}

// inMemory is a listener with an address like those of trivettest.InMemory.
type inMemory struct{ net.Listener }

func (inMemory) Addr() net.Addr { return memnet.Address(memnet.Addr("n1")) }
