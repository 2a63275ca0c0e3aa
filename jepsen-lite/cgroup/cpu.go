// Package cgroup limits the CPU of processes under test.
package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// LimitCPU confines a process to a percentage of one CPU, like a container's limit, until
// lift is called. It needs root and cgroups of either version.
func LimitCPU(pid, percent int) (lift func() error, err error) {
	write := func(dir, file, text string) error { return os.WriteFile(filepath.Join(dir, file), []byte(text), 0) }
	parent, limit := "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us"
	if _, err := os.Stat(filepath.Join(parent, limit)); err != nil {
		parent, limit = "/sys/fs/cgroup", "cpu.max"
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
	// The quota is in microseconds of each period, which is 100 ms by default.
	if err := errors.Join(write(group, limit, fmt.Sprint(1000*percent)), write(group, "cgroup.procs", fmt.Sprint(pid))); err != nil {
		return nil, errors.Join(err, lift())
	}
	return lift, nil
}
