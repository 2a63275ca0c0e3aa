package hosttune

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

// onThreads runs f on n different threads, which are idle afterwards.
func onThreads(n int, f func()) {
	var locked, done sync.WaitGroup
	locked.Add(n)
	for range n {
		done.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			f()
			locked.Done()
			locked.Wait()
		})
	}
	done.Wait()
}

func TestResetIdleThreadsRestoresTheDefaultTimerSlack(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const threads = 32
	// A thread that the kernel has preempted on its way to parking is not idle yet, so a loaded
	// machine may need several attempts. The thread in the network poller is never idle.
	var missed atomic.Int32
	for range 20 {
		onThreads(threads, func() { SetSlack(MonitorSlack) })
		resetIdleThreads(threadCount())
		missed.Store(0)
		onThreads(threads, func() {
			if Slack() == MonitorSlack {
				missed.Add(1)
			}
		})
		if missed.Load() <= 1 {
			return
		}
	}
	t.Errorf("%d of %d threads kept the monitor's slack", missed.Load(), threads)
}
