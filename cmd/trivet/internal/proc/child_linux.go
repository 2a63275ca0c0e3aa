package proc

import "syscall"

// ChildAttr puts a child in its own process group, so that Ctrl-C in the terminal only reaches the
// parent. It also makes the kernel kill the child when the thread that started it ends
// (ChildStarter), and so when the parent is killed.
func ChildAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// onMainThread reports whether the calling goroutine, which must be locked to its thread, is on the
// main thread.
func onMainThread() bool { return syscall.Gettid() == syscall.Getpid() }
