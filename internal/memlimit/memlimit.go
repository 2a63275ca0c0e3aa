// Package memlimit finds out how much memory a process may use.
package memlimit

import (
	"io/fs"
	"math"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"

	"trivet/internal/cgroups"
	"trivet/internal/sizing"
)

// Own returns the minimum of the machine's RAM, this process's cgroup limits and GOMEMLIMIT, in bytes, or 0 if
// none is known. The result is cached on the first call.
func Own() uint64 { return sizing.Least(Max(), soft()) }

var soft = sync.OnceValue(func() uint64 {
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return uint64(limit)
	}
	return 0
})

// Max is like Own, but ignores GOMEMLIMIT, a soft limit that a process can exceed.
func Max() uint64 { return hard() }

var hard = sync.OnceValue(func() uint64 { return Of(os.DirFS("/"), "self") })

// Of returns the least of the RAM and the cgroup limits of a Linux process, or 0 if none is known.
// root contains proc and sys.
func Of(root fs.FS, pid string) (limit uint64) {
	lower := func(number string, unit uint64) {
		// Without a limit, cgroup v2 has "max" and v1 a number close to 2^63.
		if n, err := strconv.ParseUint(strings.TrimSpace(number), 10, 53); err == nil {
			limit = sizing.Least(limit, n*unit)
		}
	}
	meminfo, _ := fs.ReadFile(root, "proc/meminfo") // a missing file sets no limit
	for line := range strings.Lines(string(meminfo)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "MemTotal:" {
			lower(f[1], 1<<10)
		}
	}
	for _, g := range cgroups.Of(root, pid, "memory") {
		if g.V1 {
			lower(g.Read("memory.limit_in_bytes"), 1)
			continue
		}
		lower(g.Read("memory.max"), 1)
		// Above memory.high, which is systemd's MemoryHigh=, the kernel stalls a process instead of killing it.
		lower(g.Read("memory.high"), 1)
	}
	return limit
}
