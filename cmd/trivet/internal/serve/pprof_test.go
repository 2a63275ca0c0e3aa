package serve

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLocalMembersGetDistinctPprofPorts(t *testing.T) {
	for address, third := range map[string]string{"127.0.0.1:6060": "127.0.0.1:6062", "[::1]:6060": "[::1]:6062", "127.0.0.1:0": "127.0.0.1:0", "": "", "6060": "6060"} {
		require.Equal(t, address, NthPprof(address, 0))
		require.Equal(t, third, NthPprof(address, 2))
	}
}
