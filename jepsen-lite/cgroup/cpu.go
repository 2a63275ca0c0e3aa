// Package cgroup limits the CPU of processes under test.
package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// LimitCPU confines a process to a percentage of one CPU, like a container's limit, until
// lift is called. It needs root and cgroups of either version.
func LimitCPU(pid, percent int) (lift func() error, err error) {
	return confine(pid, percent, 100*time.Millisecond, 1)
}

// SlowCPU is LimitCPU for imitating a slow machine. The process waits only briefly for its next share, and
// gets it even if other processes are busy.
func SlowCPU(pid, percent int) (lift func() error, err error) {
	return confine(pid, percent, 20*time.Millisecond, 100)
}

// confine takes the weight as a multiple of the default.
func confine(pid, percent int, period time.Duration, weight int) (lift func() error, err error) {
	write := func(dir, file, text string) error { return os.WriteFile(filepath.Join(dir, file), []byte(text), 0) }
	periodMicros := int(period.Microseconds())
	quotaMicros := periodMicros * percent / 100
	parent := "/sys/fs/cgroup/cpu"
	settings := map[string]any{"cpu.cfs_period_us": periodMicros, "cpu.cfs_quota_us": quotaMicros, "cpu.shares": 1024 * weight}
	if _, err := os.Stat(filepath.Join(parent, "cpu.cfs_quota_us")); err != nil {
		parent = "/sys/fs/cgroup"
		settings = map[string]any{"cpu.max": fmt.Sprint(quotaMicros, periodMicros), "cpu.weight": 100 * weight}
		if err := write(parent, "cgroup.subtree_control", "+cpu"); err != nil {
			return nil, err
		}
	}
	group := filepath.Join(parent, fmt.Sprint("jepsen-lite-", pid))
	if err := os.Mkdir(group, 0o755); err != nil {
		return nil, err
	}
	lift = func() error {
		_ = write(parent, "cgroup.procs", fmt.Sprint(pid)) // fails if the process has exited
		return os.Remove(group)
	}
	for file, value := range settings {
		err = errors.Join(err, write(group, file, fmt.Sprint(value)))
	}
	if err := errors.Join(err, write(group, "cgroup.procs", fmt.Sprint(pid))); err != nil {
		return nil, errors.Join(err, lift())
	}
	return lift, nil
}
