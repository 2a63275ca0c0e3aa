package hosttune

import (
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// slackInterval is the interval between checks for new threads.
const slackInterval = 100 * time.Millisecond

// CalmMonitor makes the runtime's monitor thread wake less often. It may re-execute the process, so
// it must be called before anything is opened. It does nothing if SlackSwitch is "off", if the slack
// is not the default (systemd's TimerSlackNSec), or if a step fails.
//
// It must be called on the main thread. An execve from another thread would lose the parent-death
// signal (PR_SET_PDEATHSIG), and a member would outlive the trivet dev that started it.
func CalmMonitor() {
	if os.Getenv(SlackIsSet) != "" {
		os.Unsetenv(SlackIsSet)
		SetSlack(UsualSlack)
		go keepUsualSlack()
		return
	}
	if os.Getenv(SlackSwitch) == "off" {
		return
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if unix.Gettid() != os.Getpid() || Slack() != UsualSlack {
		return
	}
	path, err := os.Executable()
	if err != nil {
		return
	}
	SetSlack(MonitorSlack)
	if Slack() == MonitorSlack {
		_ = syscall.Exec(path, os.Args, append(os.Environ(), SlackIsSet+"=1"))
	}
	SetSlack(UsualSlack) // setting the slack or the exec failed
}

// keepUsualSlack restores the default slack on the threads that run goroutines. It runs for the life
// of the process, because the monitor also creates threads, which inherit its slack.
func keepUsualSlack() {
	known := 0
	for range time.Tick(slackInterval) {
		SetSlack(UsualSlack) // over time, this reaches the threads that are never idle
		if n := threadCount(); n > known {
			resetIdleThreads(n)
			known = threadCount()
		}
	}
}

// resetIdleThreads restores the default slack on this thread and on all idle ones. It locks one thread after
// another until the thread count exceeds threads, which shows that the runtime had no idle thread left and
// created a new one.
func resetIdleThreads(threads int) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	SetSlack(UsualSlack)
	if threadCount() <= threads {
		var next sync.WaitGroup
		next.Go(func() { resetIdleThreads(threads) })
		next.Wait()
	}
}

func threadCount() int {
	n, _ := runtime.ThreadCreateProfile(nil)
	return n
}

// Slack returns the calling thread's timer slack in nanoseconds, or 0 if it is unknown.
func Slack() int {
	n, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return 0
	}
	return n
}

// SetSlack sets the calling thread's timer slack.
func SetSlack(nanoseconds uintptr) {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, nanoseconds, 0, 0, 0)
}
