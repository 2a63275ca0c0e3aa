package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"trivet/internal/cgroups"
	"trivet/internal/manual"
	"trivet/internal/memlimit"
	"trivet/internal/sizing"
)

// Host checks a Linux host. It takes the member's process to be the one that holds the lock on the data
// directory dir. If there is none, Host checks the CPU and memory limits of its own process instead.
func Host(dir string, data Data) []Finding {
	m := machine{root: "/"}
	pid := m.holder(filepath.Join(dir, "LOCK"))
	var findings []Finding
	for _, f := range [][]Finding{m.pressure(), m.throttling(pid), m.memory(pid, data), m.process(pid), m.hugePages()} {
		findings = append(findings, f...)
	}
	return findings
}

// machine reads /proc and /sys under root, which tests replace.
type machine struct{ root string }

func (m machine) read(path ...string) string {
	b, err := os.ReadFile(filepath.Join(append([]string{m.root}, path...)...))
	if err != nil {
		return ""
	}
	return string(b)
}

// pressure reports CPU, I/O and memory stalls over the last ten seconds.
func (m machine) pressure() (findings []Finding) {
	for _, r := range []struct {
		file, what string
		most       float64
		remedy     string
	}{
		{"cpu", "processors", 25, "move other workloads off this host, or add CPUs"},
		{"io", "disk", 25, "move other workloads off this disk"},
		{"memory", "memory", 5, "move other workloads off this host, or add memory"},
	} {
		line, _, _ := strings.Cut(m.read("proc/pressure", r.file), "\n")
		_, rest, ok := strings.Cut(line, "avg10=")
		text, _, _ := strings.Cut(rest, " ")
		share, err := strconv.ParseFloat(text, 64)
		if !ok || err != nil {
			continue // the kernel provides no pressure stall information
		}
		findings = append(findings, judged("pressure: "+r.what, fmt.Sprintf("tasks stalled %.0f %% of the time (at most %.0f %%)", share, r.most), share > r.most, r.remedy))
	}
	return findings
}

func pidOrSelf(pid int) string {
	if pid == 0 {
		return "self"
	}
	return strconv.Itoa(pid)
}

// throttling reports how often the member exhausted its CPU quota.
func (m machine) throttling(pid int) []Finding {
	groups := cgroups.Of(os.DirFS(m.root), pidOrSelf(pid), "cpu")
	if len(groups) == 0 {
		return nil
	}
	stat := numbers(groups[0].Read("cpu.stat"))
	if stat["nr_periods"] == 0 {
		return nil
	}
	share := 100 * float64(stat["nr_throttled"]) / float64(stat["nr_periods"])
	return []Finding{judged("processor limit", fmt.Sprintf("throttled in %.0f %% of the periods (at most 5 %%)", share), share > 5,
		"raise or remove the CPU limit (CPUQuota=, cpus, resources.limits.cpu): a throttled member can miss heartbeats")}
}

// numbers parses "NAME VALUE" lines, as in cpu.stat and /proc/PID/status.
func numbers(text string) map[string]uint64 {
	all := map[string]uint64{}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		if n, err := strconv.ParseUint(fields[1], 10, 64); err == nil {
			all[strings.TrimSuffix(fields[0], ":")] = n
		}
	}
	return all
}

// memory checks the member's memory limit against its data size, and its use of swap.
func (m machine) memory(pid int, data Data) (findings []Finding) {
	if limit, needed := memlimit.Of(os.DirFS(m.root), pidOrSelf(pid)), sizing.MemoryFor(data.LiveBytes, data.ReservedBytes); limit > 0 {
		found := fmt.Sprintf("the limit is %s; %s of data need %s", bytes(int64(limit)), bytes(int64(data.LiveBytes)), bytes(int64(needed)))
		if data.ReservedBytes != sizing.UnknownReserve && needed > sizing.MemoryFor(data.LiveBytes, 0) {
			found += ", with a reserve of " + bytes(int64(data.ReservedBytes))
		}
		findings = append(findings, judged("memory", found, needed > limit, "add memory or delete keys; see "+manual.Page("sizing.md")))
	}
	if status := numbers(m.read("proc", strconv.Itoa(pid), "status")); len(status) > 0 {
		swapped := status["VmSwap"] << 10
		findings = append(findings, judged("swap", fmt.Sprintf("%s swapped out (at most 1 MiB)", bytes(int64(swapped))), swapped > 1<<20,
			"disable swap or set MemorySwapMax=0: the member stalls while pages are swapped in"))
	}
	return findings
}

// openFiles is the lowest recommended limit on file descriptors. Each connection uses one.
const openFiles = 16384

func (m machine) process(pid int) []Finding {
	for line := range strings.Lines(m.read("proc", strconv.Itoa(pid), "limits")) {
		rest, ok := strings.CutPrefix(line, "Max open files")
		if fields := strings.Fields(rest); ok && len(fields) > 0 {
			limit, err := strconv.Atoi(fields[0])
			return []Finding{judged("open files", fmt.Sprintf("process %d may open %s (at least %d)", pid, fields[0], openFiles), err == nil && limit < openFiles,
				"raise the limit (LimitNOFILE=1048576, ulimit -n): each connection is an open file")}
		}
	}
	return nil
}

// hugePages warns if page faults compact memory for transparent huge pages, which stalls the process.
func (m machine) hugePages() []Finding {
	enabled, defrag := m.read("sys/kernel/mm/transparent_hugepage/enabled"), m.read("sys/kernel/mm/transparent_hugepage/defrag")
	if enabled == "" {
		return nil
	}
	bad := strings.Contains(enabled, "[always]") && strings.Contains(defrag, "[always]")
	return []Finding{judged("huge pages", fmt.Sprintf("enabled: %s, defrag: %s", activeOption(enabled), activeOption(defrag)), bad,
		"echo madvise > /sys/kernel/mm/transparent_hugepage/defrag: memory compaction stalls processes")}
}

// activeOption returns the active option of a sysfs setting, which is shown in brackets.
func activeOption(text string) string {
	_, text, _ = strings.Cut(text, "[")
	text, _, _ = strings.Cut(text, "]")
	return text
}

// holder returns the PID that holds a flock on the file, or 0.
func (m machine) holder(path string) int {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0
	}
	return m.holderOf(unix.Major(uint64(stat.Dev)), unix.Minor(uint64(stat.Dev)), stat.Ino)
}

func (m machine) holderOf(major, minor uint32, inode uint64) int {
	device := fmt.Sprintf("%02x:%02x:", major, minor)
	if major == 0 {
		device = "" // on btrfs and overlayfs, stat and /proc/locks can report different devices
	}
	for line := range strings.Lines(m.read("proc/locks")) {
		// Example: "1: FLOCK ADVISORY WRITE 1234 fe:00:5678 0 EOF".
		fields := strings.Fields(line)
		if len(fields) < 6 || fields[1] != "FLOCK" || !strings.HasPrefix(fields[5], device) || !strings.HasSuffix(fields[5], fmt.Sprint(":", inode)) {
			continue
		}
		if pid, err := strconv.Atoi(fields[4]); err == nil && pid > 0 {
			return pid
		}
	}
	return 0
}
