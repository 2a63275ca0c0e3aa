package cputime

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestCPULimitIsTheSmallestCgroupQuota(t *testing.T) {
	const cgroup, v2, v1 = "proc/self/cgroup", "sys/fs/cgroup/", "sys/fs/cgroup/cpu/"
	for name, c := range map[string]struct {
		files map[string]string
		want  float64
	}{
		"no cgroups":     {nil, 4},
		"unlimited":      {map[string]string{cgroup: "0::/a\n", v2 + "a/cpu.max": "max 100000\n"}, 4},
		"above the CPUs": {map[string]string{cgroup: "0::/a\n", v2 + "a/cpu.max": "800000 100000\n"}, 4},
		"an ancestor":    {map[string]string{cgroup: "0::/a/b\n", v2 + "a/b/cpu.max": "200000 100000\n", v2 + "a/cpu.max": "25000 100000\n"}, 0.25},
		"v1":             {map[string]string{cgroup: "3:cpu,cpuacct:/a\n", v1 + "cpu.cfs_quota_us": "50000\n", v1 + "cpu.cfs_period_us": "100000\n"}, 0.5},
		"v1 unlimited":   {map[string]string{cgroup: "3:cpu,cpuacct:/\n", v1 + "cpu.cfs_quota_us": "-1\n", v1 + "cpu.cfs_period_us": "100000\n"}, 4},
	} {
		root := fstest.MapFS{}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		require.Equal(t, c.want, limitOf(root, 4), name)
	}
}
