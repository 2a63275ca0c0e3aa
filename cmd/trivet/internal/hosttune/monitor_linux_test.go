package hosttune

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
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

func TestIdleThreadsGetTheDefaultSlackBack(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const threads = 32
	onThreads(threads, func() { SetSlack(MonitorSlack) })
	resetIdleThreads(threadCount())
	var missed atomic.Int32
	onThreads(threads, func() {
		if Slack() == MonitorSlack {
			missed.Add(1)
		}
	})
	// The thread in the network poller is not idle, and another may still have been parking.
	require.LessOrEqual(t, missed.Load(), int32(2))
}
