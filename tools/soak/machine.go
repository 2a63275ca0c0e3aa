package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
)

const memoryBytes, diskBytes = 512 << 20, 640 << 20

// machine is a memory cgroup and a file system.
type machine struct{ cgroup, disk string }

func (m *machine) create(dir, name string) error {
	parent, limit, swap := "/sys/fs/cgroup", "memory.max", "memory.swap.max"
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return err
	}
	if v1 := regexp.MustCompile(`:memory:(.*)`).FindSubmatch(own); v1 != nil {
		parent, limit, swap = "/sys/fs/cgroup/memory"+string(v1[1]), "memory.limit_in_bytes", "memory.swappiness"
	}
	m.cgroup, m.disk = filepath.Join(parent, filepath.Base(dir)+"-"+name), filepath.Join(dir, name)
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
	const step, size, keepFree = 4 << 20, 280 << 20, 76 << 20
	f, err := os.OpenFile(m.clutter(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return false, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() >= size {
		return true, err
	}
	var s syscall.Statfs_t
	if err := syscall.Statfs(m.disk, &s); err != nil || s.Bavail*uint64(s.Bsize) < keepFree {
		return false, err
	}
	return false, execute("fallocate", "--length", strconv.FormatInt(info.Size()+step, 10), m.clutter())
}

func execute(args ...string) error {
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w: %s", args, err, out)
	}
	return nil
}
