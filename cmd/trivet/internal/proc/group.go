package proc

import (
	"syscall"
	"time"
)

// A command's process group includes all of its descendants, except those that call setsid or setpgid.

// endGroup terminates a process group, for example so that none of its processes still runs when a lock passes
// to the next holder.
func endGroup(id int, grace time.Duration) {
	endAll(func(s syscall.Signal) { _ = syscall.Kill(-id, s) }, func() bool { return groupRuns(id) }, grace)
}

// endAll sends SIGTERM to a set of processes, and SIGKILL if any remain after grace. signal signals the set,
// and run reports whether any are alive. endAll waits at most killTime after SIGKILL: a killed process that
// still exists then is blocked in the kernel, and runs no more of its own code.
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

// awaitEnd waits until run returns false, and reports whether that happened within the time limit. It polls,
// because wait(2) covers only direct children.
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
