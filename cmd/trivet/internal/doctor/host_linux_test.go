package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
)

// findings returns the problems found on a machine with these files, by check name.
func findings(t *testing.T, files map[string]string, examine func(machine) []Finding) map[string]Level {
	m := machine{root: t.TempDir()}
	for path, text := range files {
		path = filepath.Join(m.root, path)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
	levels := map[string]Level{}
	for _, f := range examine(m) {
		require.Equal(t, f.Level != OK, f.Remedy != "", "%+v", f)
		levels[f.What] = f.Level
	}
	return levels
}

func TestHostChecksReportProblemsFromProcAndSys(t *testing.T) {
	files := map[string]string{
		"proc/pressure/cpu":                          "some avg10=60.50 avg60=0.00 avg300=0.00 total=1\n",
		"proc/pressure/io":                           "some avg10=1.00 avg60=0.00 avg300=0.00 total=1\nfull avg10=90.00\n",
		"proc/meminfo":                               "MemTotal:       8388608 kB\n",
		"proc/7/cgroup":                              "0::/a/b\n",
		"proc/7/status":                              "VmSwap:\t    4096 kB\n",
		"proc/7/limits":                              "Limit   Soft   Hard  Units\nMax open files            1024                 524288               files\n",
		"sys/fs/cgroup/a/memory.max":                 "1073741824\n",
		"sys/fs/cgroup/a/b/memory.max":               "max\n",
		"sys/fs/cgroup/a/b/cpu.stat":                 "usage_usec 5\nnr_periods 100\nnr_throttled 50\n",
		"sys/kernel/mm/transparent_hugepage/enabled": "[always] madvise never\n",
		"sys/kernel/mm/transparent_hugepage/defrag":  "always defer [madvise] never\n",
	}
	all := func(live uint64) func(m machine) []Finding {
		return func(m machine) (all []Finding) {
			for _, f := range [][]Finding{m.pressure(), m.throttling(7), m.memory(7, Data{live, live}), m.process(7), m.hugePages()} {
				all = append(all, f...)
			}
			return all
		}
	}
	require.Equal(t, map[string]Level{
		"pressure: processors": Warning, "pressure: disk": OK, "processor limit": Warning, "memory": Warning, "swap": Warning,
		"open files": Warning, "huge pages": OK,
	}, findings(t, files, all(1<<30)))
	require.Equal(t, OK, findings(t, files, all(100<<20))["memory"])
	findings(t, files, func(m machine) []Finding {
		require.Contains(t, fmt.Sprint(m.memory(7, Data{1 << 30, 100 << 20})), ", with a reserve of "+bytes(100<<20))
		for _, data := range []Data{{1 << 30, 0}, {1 << 30, sizing.UnknownReserve}, {1 << 20, 1 << 20}} {
			require.NotContains(t, fmt.Sprint(m.memory(7, data)), "reserve", "it is unknown, or adds nothing")
		}
		return nil
	})
	require.Empty(t, findings(t, nil, all(1<<30)), "what cannot be read is left out")
}

func TestHolderReturnsThePIDOfTheProcessThatLockedAFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "LOCK")
	m := machine{root: "/"}
	require.Zero(t, m.holder(path))
	file, err := os.Create(path)
	require.NoError(t, err)
	defer file.Close()
	require.Zero(t, m.holder(path))
	require.NoError(t, syscall.Flock(int(file.Fd()), syscall.LOCK_EX))
	require.Equal(t, os.Getpid(), m.holder(path))
}

func TestLockHolderIsMatchedByDeviceAndInode(t *testing.T) {
	m := machine{root: t.TempDir()}
	require.NoError(t, os.Mkdir(filepath.Join(m.root, "proc"), 0o700))
	locks := "1: FLOCK  ADVISORY  WRITE 100 07:00:13 0 EOF\n2: FLOCK  ADVISORY  WRITE 200 07:1a:13 0 EOF\n3: FLOCK  ADVISORY  WRITE 300 00:20:14 0 EOF\n"
	require.NoError(t, os.WriteFile(filepath.Join(m.root, "proc/locks"), []byte(locks), 0o600))
	require.Equal(t, 200, m.holderOf(7, 26, 13))
	require.Zero(t, m.holderOf(7, 2, 13))
	require.Equal(t, 300, m.holderOf(0, 33, 14), "a btrfs subvolume")
}
