package serve

import (
	"math"
	"strings"
	"testing"

	"github.com/spf13/pflag"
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

func TestTheEtcdPortTurnsOffCompactionUnlessTheHistoryIsConfigured(t *testing.T) {
	for line, want := range map[string]bool{
		"": true, "--etcd=": true, "--etcd=:1": false, "--etcd=:1 --history-bytes=1MiB": false,
		"--etcd=:1 --auto-compact": true, "--etcd=:1 --history=15m": true, "--etcd=:1 --history-revisions=9": true,
	} {
		var f serveFlags
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		f.etcdFlags.add(flags)
		f.sizingFlags.add(flags)
		require.NoError(t, flags.Parse(strings.Fields(line)))
		f.keepHistoryForEtcd(flags)
		require.Equal(t, want, f.autoCompact, line)
	}
}
