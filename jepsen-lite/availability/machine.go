package availability

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"time"
)

// saturatedPercent is the use of the CPUs that leaves too little for the reconnections after a fault.
// From there on, a trial measures the machine as much as the cluster.
const saturatedPercent = 80

// settle lets the load run before a fault, and records how busy the machine is meanwhile.
func (t *trial) settle(ctx context.Context, d time.Duration) error {
	before, err1 := os.ReadFile("/proc/stat")
	err2 := sleep(ctx, d)
	after, err3 := os.ReadFile("/proc/stat")
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	percent, err := cpuPercentBetween(string(before), string(after))
	t.cpuPercent = max(t.cpuPercent, percent)
	return err
}

// cpuPercentBetween returns the use of all CPUs between two readings of /proc/stat. It includes other
// programs, and the time that a hypervisor took away.
func cpuPercentBetween(before, after string) (int, error) {
	ticks := func(stat string) (used, unused int64, err error) {
		var user, nice, system, idle, iowait, irq, softirq, steal int64
		_, err = fmt.Sscanf(stat, "cpu %d %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal)
		return user + nice + system + irq + softirq + steal, idle + iowait, err
	}
	usedBefore, unusedBefore, err1 := ticks(before)
	usedAfter, unusedAfter, err2 := ticks(after)
	if err := errors.Join(err1, err2); err != nil {
		return 0, fmt.Errorf("parsing /proc/stat: %w", err)
	}
	used := usedAfter - usedBefore
	return int(100 * used / max(used+unusedAfter-unusedBefore, 1)), nil
}

func describeCPU(percent int) string {
	if percent >= saturatedPercent {
		return fmt.Sprintf("**%d%%, saturated**", percent)
	}
	return fmt.Sprintf("%d%%", percent)
}

// describeMachine names the CPUs, and the versions of the other programs that are measured.
func describeMachine() string {
	find := func(pattern string, command ...string) string {
		output, _ := exec.Command(command[0], command[1:]...).Output() // a run may not need the program
		if match := regexp.MustCompile(pattern).FindSubmatch(output); match != nil {
			return string(match[1])
		}
		return "unknown"
	}
	return fmt.Sprintf("%d cores (%s), with HAProxy %s and etcd %s", runtime.NumCPU(),
		find(`model name\s*: (.+)`, "cat", "/proc/cpuinfo"), find(`version ([\d.]+)`, "haproxy", "-v"), find(`etcd Version: (\S+)`, "etcd", "--version"))
}
