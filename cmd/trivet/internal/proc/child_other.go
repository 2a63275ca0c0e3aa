//go:build !linux

package proc

import "syscall"

// ChildAttr puts a child in its own process group, so that Ctrl-C in the terminal only reaches the
// parent. If the parent is killed, the child continues: only Linux can end it with its parent.
func ChildAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}

// onMainThread only matters on Linux, where a child ends with the thread that started it.
func onMainThread() bool { return false }
