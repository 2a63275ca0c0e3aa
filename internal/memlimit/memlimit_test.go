package memlimit

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestTheSmallestMemoryLimitApplies(t *testing.T) {
	const limit, none = "268435456\n", "9223372036854771712\n"
	for name, files := range map[string]map[string]string{
		"RAM":           {"proc/meminfo": "MemFree: 1 kB\nMemTotal:  262144 kB\n", "proc/7/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "max\n"},
		"v2, container": {"proc/7/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": limit},
		"v2, parent":    {"proc/7/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/memory.max": limit, "sys/fs/cgroup/a/b/memory.max": "max\n"},
		"v2, throttled": {"proc/7/cgroup": "0::/a\n", "sys/fs/cgroup/a/memory.high": limit, "sys/fs/cgroup/a/memory.max": "536870912\n"},
		"v1, container": {"proc/7/cgroup": "4:memory:/docker/1\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": limit},
		"v1, host": {
			"proc/7/cgroup": "5:cpu,cpuacct:/b\n4:memory:/a\n",
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes": limit, "sys/fs/cgroup/memory/memory.limit_in_bytes": none,
		},
	} {
		root := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal: 8388608 kB\n")}}
		for path, text := range files {
			root[path] = &fstest.MapFile{Data: []byte(text)}
		}
		require.EqualValues(t, 256<<20, Of(root, "7"), name)
	}
	require.Zero(t, Of(fstest.MapFS{}, "7"))
}
