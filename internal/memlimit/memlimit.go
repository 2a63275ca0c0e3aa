// Package memlimit finds out how much memory a process may use.
package memlimit

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"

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
	read := func(name ...string) string {
		b, _ := fs.ReadFile(root, path.Join(name...)) // a missing file sets no limit
		return string(b)
	}
	lower := func(number string, unit uint64) {
		// Without a limit, cgroup v2 has "max" and v1 a number close to 2^63.
		if n, err := strconv.ParseUint(strings.TrimSpace(number), 10, 53); err == nil {
			limit = sizing.Least(limit, n*unit)
		}
	}
	for line := range strings.Lines(read("proc/meminfo")) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "MemTotal:" {
			lower(f[1], 1<<10)
		}
	}
	for line := range strings.Lines(read("proc", pid, "cgroup")) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}
		// Above memory.high, which is systemd's MemoryHigh=, the kernel stalls a process instead of killing it.
		mount, files := "sys/fs/cgroup", []string{"memory.max", "memory.high"}
		switch {
		case slices.Contains(strings.Split(fields[1], ","), "memory"):
			mount, files = "sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}
		case fields[1] != "":
			continue
		}
		// Ancestors limit the process too, and a container may see its own cgroup at the mount point.
		for group := path.Join(mount, path.Clean(fields[2])); strings.HasPrefix(group, mount); group = path.Dir(group) {
			for _, file := range files {
				lower(read(group, file), 1)
			}
		}
	}
	return limit
}
