package proc

import (
	"syscall"
	"time"
)

// A process group is a command and all processes that it started, except for those that have left
// the group (setsid).

// endGroup ends all processes of a group, so that the next holder of the lock is alone.
func endGroup(id int, grace time.Duration) {
	endAll(func(s syscall.Signal) { _ = syscall.Kill(-id, s) }, func() bool { return groupRuns(id) }, grace)
}

// endAll sends SIGTERM to processes, and SIGKILL if they still run after grace. signal sends a
// signal to those that run, and fails if there are none. A process that is left when endAll returns
// is stuck in the kernel, and does nothing.
func endAll(signal func(syscall.Signal), run func() bool, grace time.Duration) {
	if !run() {
		return
	}
	signal(syscall.SIGTERM)
	signal(syscall.SIGCONT) // a stopped process would not handle the signal
	if !awaitEnd(run, grace) {
		signal(syscall.SIGKILL)
		awaitEnd(run, killTime)
	}
}

// killTime is how long to wait for a killed process to end.
const killTime = 5 * time.Second

// awaitEnd waits until run returns false. It returns false if that takes longer than most. It has
// to poll, because a process is only notified of the end of its own children.
func awaitEnd(run func() bool, most time.Duration) bool {
	for began, pause := time.Now(), time.Millisecond; run(); pause = min(2*pause, 50*time.Millisecond) {
		left := most - time.Since(began)
		if left <= 0 {
			return false
		}
		time.Sleep(min(pause, left))
	}
	return true
}
