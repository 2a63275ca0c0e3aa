package client

import (
	"context"
	"io"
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

// idleBatch returns a batch with so many calls, whose callers the test plays, of a client that has sent nothing.
func idleBatch(t *testing.T, n int) (*batch, []*call) {
	c := openOver(t, func(*http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF })
	t.Cleanup(func() { c.Close() })
	calls := make([]*call, n)
	for i := range calls {
		calls[i] = c.newCall(getCall, false)
	}
	return &batch{batcher: c.batchers.reads, initial: n}, calls
}

// waitOf returns for how long the sender of a batch waits for its callers.
func waitOf(b *batch) time.Duration {
	began := time.Now()
	b.awaitCallers(time.Second)
	return time.Since(began)
}

func TestCallersAreExpectedBeforeTheFirstIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, calls := idleBatch(t, 3)
		calls[2].ready = make(chan struct{}) // so that the sender is held up there
		go b.finish(calls)
		require.Nil(t, calls[0].wait(t.Context()))
		b.batcher.c.returning.called()
		require.Nil(t, calls[2].wait(t.Context()))
		synctest.Wait()
		require.EqualValues(t, 3, b.woken.due)
	})
}

func TestASenderSleepsUntilTheCallersOfALargeBatchRun(t *testing.T) {
	for name, row := range map[string]struct {
		calls       int
		full        bool
		last, sleep time.Duration // when the last caller runs, and what comes of it
	}{
		"in time":       {calls: sleepCalls, last: maxCallerSleep / 2, sleep: maxCallerSleep / 2},
		"too late":      {calls: sleepCalls, last: time.Second, sleep: maxCallerSleep},
		"a small batch": {calls: sleepCalls - 1, last: time.Second},
		"enough wait":   {calls: sleepCalls, last: time.Second, full: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, calls := idleBatch(t, row.calls)
			b.finish(calls)
			var wg sync.WaitGroup
			for _, a := range calls[1:] {
				wg.Go(func() { a.wait(t.Context()) })
			}
			wg.Go(func() {
				time.Sleep(row.last)
				calls[0].wait(t.Context())
			})
			if row.full {
				b.batcher.maxCalls = 0
			}
			require.Equal(t, row.sleep, waitOf(b), name)
			wg.Wait()
			require.Nil(t, calls[0].woken, "%s: the call's memory is used again", name)
		})
	}
}

func TestNobodyWaitsForCallersThatHaveLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, calls := idleBatch(t, sleepCalls)
		require.NotNil(t, calls[0].cancel(context.Canceled))
		b.finish(calls)
		for _, a := range calls[1:] {
			require.Nil(t, a.wait(t.Context()))
		}
		require.EqualValues(t, sleepCalls-1, b.woken.due)
		require.Zero(t, waitOf(b))
	})
}

// arrive has a call come at every so many turns of the scheduler, while a wait for all of them lasts. It returns whether that gave up.
func arrive(calls, turns int, most time.Duration) (gaveUp bool) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var r returningCallers
	var wg sync.WaitGroup
	defer wg.Wait()
	due := r.expect(calls)
	wg.Go(func() {
		for range calls {
			for range turns {
				runtime.Gosched()
			}
			r.called()
		}
	})
	r.await(due, most)
	return r.gaveUp()
}

func TestTheWaitGoesOnWhileCallersComeButNotBeyondItsTime(t *testing.T) {
	require.False(t, arrive(20, maxEmptyYields/10, time.Hour))
	require.True(t, arrive(20, maxEmptyYields/10, -1))
}

// Otherwise callers that call again after each error would keep a sender at work, and Close would wait for it.
func TestAClosedClientQueuesNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, calls := idleBatch(t, 1)
		br := b.batcher
		br.senders = 1 // one is still failing what waited
		require.NoError(t, br.c.Close())
		e := br.submit(t.Context(), calls[0])
		require.NotNil(t, e)
		require.ErrorIs(t, e, ErrClosed)
		require.Equal(t, NotApplied, e.Outcome)
		require.Empty(t, br.queue)
	})
}
