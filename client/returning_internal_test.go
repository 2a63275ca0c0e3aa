package client

import (
	"context"
	"net/http"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// gaveUp reports whether the last wait was in vain.
func (r *returningCallers) gaveUp() bool { return r.due.Load() == 0 }

func (r *returningCallers) calledTimes(n int) {
	for range n {
		r.called()
	}
}

// On another processor, callers are back before the sender begins to wait for them.
func TestNobodyWaitsForCallersThatAreBack(t *testing.T) {
	var r returningCallers
	r.calledTimes(100)
	due := r.expect(3)
	r.calledTimes(3)
	r.await(due, time.Hour)
	require.False(t, r.gaveUp())
}

func TestTheCallersOfEarlierBatchesAreExpectedToo(t *testing.T) {
	var r returningCallers
	require.EqualValues(t, 3, r.expect(3))
	r.called()
	require.EqualValues(t, 3+2, r.expect(2))
}

func TestCallersThatStayAwayAreForgotten(t *testing.T) {
	var r returningCallers
	due := r.expect(3)
	r.called()
	r.await(due, time.Hour)
	require.EqualValues(t, 1+2, r.expect(2))
}

// openWithABatch returns a client whose gets take a millisecond. One batch of gets is under way, with a call of each of the callers.
func openWithABatch(t *testing.T, wg *sync.WaitGroup, callers int, caller func(c *Client, i int)) *Client {
	c := openOver(t, func(r *http.Request) (*http.Response, error) {
		time.Sleep(time.Millisecond)
		_, resp := answerGets(r)
		return resp, nil
	})
	for range 2 { // these go out at once, and the others wait for them
		wg.Go(func() { requireGet(t, c) })
		time.Sleep(time.Microsecond)
	}
	for i := range callers {
		wg.Go(func() { caller(c, i) })
	}
	time.Sleep(1500 * time.Microsecond)
	br := c.batchers.reads
	br.mu.Lock()
	defer br.mu.Unlock()
	require.Len(t, br.inFlight, 1)
	require.Equal(t, callers, br.inFlight[0].initial)
	return c
}

func requireGet(t *testing.T, c *Client, opts ...GetOption) {
	_, err := c.Get(t.Context(), "k", opts...)
	require.ErrorIs(t, err, ErrNotFound)
}

func TestCallersAreBackWithACallOfAnyKind(t *testing.T) {
	// With one processor, the woken callers run before the sender has had its turns.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		c := openWithABatch(t, &wg, sleepCalls, func(c *Client, _ int) {
			requireGet(t, c)
			requireGet(t, c, Stale())
		})
		time.Sleep(time.Millisecond)
		require.False(t, c.returning.gaveUp())
		wg.Wait()
		synctest.Wait()
		require.True(t, c.returning.gaveUp(), "after their last calls")
		require.NoError(t, c.Close())
	})
}

// The sender of a large batch sleeps until its callers run. If it waited for one that has left, it would never send again.
func TestASenderDoesNotSleepForCallersThatHaveLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		leaving, leave := context.WithCancel(t.Context())
		c := openWithABatch(t, &wg, sleepCalls, func(c *Client, i int) {
			if i%2 == 0 {
				requireGet(t, c)
				return
			}
			_, err := c.Get(leaving, "k")
			require.ErrorIs(t, err, context.Canceled)
		})
		leave()
		wg.Wait()
		synctest.Wait()
		require.Zero(t, c.batchers.reads.senders)
		for range sleepCalls { // with the memory of those calls
			requireGet(t, c)
		}
		require.NoError(t, c.Close())
	})
}
