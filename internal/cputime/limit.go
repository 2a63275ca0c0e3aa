package cputime

import (
	"io/fs"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// Limit returns how many CPUs the process may use now: the least of the machine's CPUs and its cgroup quotas.
func Limit() float64 { return limitOf(os.DirFS("/"), float64(runtime.NumCPU())) }

// limitOf lowers cpus to the quotas under root, which contains proc and sys.
func limitOf(root fs.FS, cpus float64) float64 {
	read := func(name ...string) string {
		b, _ := fs.ReadFile(root, path.Join(name...)) // a missing file sets no limit
		return string(b)
	}
	for line := range strings.Lines(read("proc/self/cgroup")) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}
		mount, files := "sys/fs/cgroup", []string{"cpu.max"}
		switch {
		case slices.Contains(strings.Split(fields[1], ","), "cpu"):
			mount, files = "sys/fs/cgroup/cpu", []string{"cpu.cfs_quota_us", "cpu.cfs_period_us"}
		case fields[1] != "":
			continue
		}
		// Ancestors limit the process too, and a container may see its own cgroup at the mount point.
		for group := path.Join(mount, path.Clean(fields[2])); strings.HasPrefix(group, mount); group = path.Dir(group) {
			var numbers []string
			for _, file := range files {
				numbers = append(numbers, strings.Fields(read(group, file))...)
			}
			if len(numbers) != 2 {
				continue
			}
			// Without a limit, the quota is "max" in cgroup v2 and -1 in v1.
			quota, _ := strconv.ParseUint(numbers[0], 10, 64)
			period, _ := strconv.ParseUint(numbers[1], 10, 64)
			if quota > 0 && period > 0 {
				cpus = min(cpus, float64(quota)/float64(period))
			}
		}
	}
	return cpus
}
