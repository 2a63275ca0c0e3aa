package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
)

// machine is a memory cgroup, its file that counts OOM kills, and a file system.
type machine struct{ cgroup, events, disk string }

// diskFor returns a disk size that is just enough for the quota that the memory allows: that of docs/sizing.md, and
// a tenth for the file system.
func diskFor(memoryBytes int) int { return (2*memoryBytes - 320<<20) / 10 * 11 }

func (m *machine) create(dir, name string, memoryBytes, diskBytes int) error {
	parent, limit, swap, events := "/sys/fs/cgroup", "memory.max", "memory.swap.max", "memory.events"
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return err
	}
	if v1 := regexp.MustCompile(`:memory:(.*)`).FindSubmatch(own); v1 != nil {
		parent, limit, swap, events = "/sys/fs/cgroup/memory"+string(v1[1]), "memory.limit_in_bytes", "memory.swappiness", "memory.oom_control"
	}
	m.cgroup, m.disk = filepath.Join(parent, filepath.Base(dir)+"-"+name), filepath.Join(dir, name)
	m.events = filepath.Join(m.cgroup, events)
	if err := os.Mkdir(m.cgroup, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(m.cgroup, limit), []byte(strconv.Itoa(memoryBytes)), 0); err != nil {
		return err
	}
	_ = os.WriteFile(filepath.Join(m.cgroup, swap), []byte("0"), 0) // missing without swap accounting
	// The pages of a tmpfs would count toward the memory limit.
	return execute("sh", "-ec", `truncate -s $1 "$0.img"; mkfs.ext4 -q -m 0 "$0.img"; mkdir "$0"; mount -o loop "$0.img" "$0"; rm "$0.img"`,
		m.disk, strconv.Itoa(diskBytes))
}

// destroy removes whatever create has made. Its processes must have exited.
func (m *machine) destroy() {
	_ = execute("umount", "--lazy", m.disk)
	_ = os.Remove(m.cgroup)
}

// confine returns a command line that runs args in the cgroup.
func (m *machine) confine(args ...string) []string {
	return append([]string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, m.cgroup}, args...)
}

func (m *machine) clutter() string { return filepath.Join(m.disk, "clutter") }

// growClutter takes some more disk space, as another program's log file would, and reports whether
// the file has reached its size. It leaves space for a log segment.
func (m *machine) growClutter() (done bool, err error) {
	const leastStep, leave, keepFree = 4 << 20, 332 << 20, 76 << 20
	f, err := os.OpenFile(m.clutter(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return false, err
	}
	defer f.Close()
	info, err := f.Stat()
	var s syscall.Statfs_t
	if err := errors.Join(err, syscall.Statfs(m.disk, &s)); err != nil {
		return false, err
	}
	missing, spare := int64(s.Blocks)*int64(s.Bsize)-leave-info.Size(), int64(s.Bavail)*int64(s.Bsize)-keepFree
	if missing <= 0 || spare < 0 {
		return missing <= 0, nil
	}
	step := max(leastStep, min(missing, spare/8))
	return false, execute("fallocate", "--length", strconv.FormatInt(info.Size()+step, 10), m.clutter())
}

func execute(args ...string) error {
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w: %s", args, err, out)
	}
	return nil
}
