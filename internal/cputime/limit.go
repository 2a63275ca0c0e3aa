package cputime

import (
	"io/fs"
	"os"
	"runtime"
	"strconv"
	"strings"

	"trivet/internal/cgroups"
)

// Limit returns how many CPUs the process may use now: the least of the machine's CPUs and its cgroup quotas.
func Limit() float64 { return limitOf(os.DirFS("/"), float64(runtime.NumCPU())) }

// limitOf lowers cpus to the quotas under root, which contains proc and sys.
func limitOf(root fs.FS, cpus float64) float64 {
	for _, g := range cgroups.Of(root, "self", "cpu") {
		text := g.Read("cpu.max")
		if g.V1 {
			text = g.Read("cpu.cfs_quota_us") + " " + g.Read("cpu.cfs_period_us")
		}
		numbers := strings.Fields(text)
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
	return cpus
}
