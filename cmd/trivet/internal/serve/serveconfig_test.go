package serve

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConnectionsLeaveOpenFilesForTheLogAndPeers(t *testing.T) {
	for _, servesEtcd := range []bool{false, true} {
		for files := 512; files < 100_000; files += 97 {
			httpConns, etcdConns := maxConns(uint64(files), servesEtcd)
			require.LessOrEqual(t, httpConns+httpConns/8+etcdConns, files-256, "%d open files", files)
		}
	}
	for _, files := range []uint64{65_536, math.MaxUint64} {
		httpConns, etcdConns := maxConns(files, true)
		require.Equal(t, []int{32_768, 16_384}, []int{httpConns, etcdConns}, "%d open files", files)
	}
}
