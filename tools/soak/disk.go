package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"trivet/jepsen-lite/cluster"
)

// disk is the mount point of a small file system.
type disk string

// diskFor returns a disk size that is just enough for the quota that the memory allows: that of docs/sizing.md, and
// a tenth for the file system.
func diskFor(memoryBytes int) int { return (2*memoryBytes - 320<<20) / 10 * 11 }

// confine limits a member's memory, and puts its data on a new disk, which the caller must unmount.
func confine(m *cluster.Member, memoryBytes int, d disk, diskBytes int) error {
	if err := m.LimitMemory(memoryBytes); err != nil {
		return err
	}
	m.Data = filepath.Join(string(d), "data")
	// The pages of a tmpfs would count toward the memory limit.
	return execute("sh", "-ec", `truncate -s $1 "$0.img"; mkfs.ext4 -q -m 0 "$0.img"; mkdir "$0"; mount -o loop "$0.img" "$0"; rm "$0.img"`,
		string(d), strconv.Itoa(diskBytes))
}

func (d disk) unmount() {
	if d != "" {
		_ = execute("umount", "--lazy", string(d)) // confine may have failed
	}
}

func (d disk) clutter() string { return filepath.Join(string(d), "clutter") }

// growClutter takes some more disk space, as another program's log file would, and reports whether
// the file has reached its size. It leaves space for a log segment.
func (d disk) growClutter() (done bool, err error) {
	const leastStep, leave, keepFree = 4 << 20, 332 << 20, 76 << 20
	f, err := os.OpenFile(d.clutter(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return false, err
	}
	defer f.Close()
	info, err := f.Stat()
	var s syscall.Statfs_t
	if err := errors.Join(err, syscall.Statfs(string(d), &s)); err != nil {
		return false, err
	}
	missing, spare := int64(s.Blocks)*int64(s.Bsize)-leave-info.Size(), int64(s.Bavail)*int64(s.Bsize)-keepFree
	if missing <= 0 || spare < 0 {
		return missing <= 0, nil
	}
	step := max(leastStep, min(missing, spare/8))
	return false, execute("fallocate", "--length", strconv.FormatInt(info.Size()+step, 10), d.clutter())
}

func execute(args ...string) error {
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w: %s", args, err, out)
	}
	return nil
}
