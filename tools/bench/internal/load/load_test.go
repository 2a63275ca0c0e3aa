package load

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestKeysAreInTheOrderOfTheirNumbers(t *testing.T) {
	last := ""
	for _, i := range []int{0, 1, 9, 10, 99_999, 10_000_000} {
		key := Key(i)
		require.Len(t, key, KeyBytes)
		require.Greater(t, key, last)
		last = key
	}
	require.Equal(t, "bench/key/0000000000000000000042", Key(42))
	require.Equal(t, "x"+Key(7), string(AppendKey([]byte("x"), 7)))
}

// TestRunCountsTheMeasuredTimeAlone: requests of exactly 10 ms, in virtual time, by
func TestCPUTicks(t *testing.T) {
	own, children, err := cpuTicks([]byte("42 (a (b) c) S 1 42 42 0 -1 4194560 1 2 3 4 250 50 7 8 20 0 1 0 1"))
	require.NoError(t, err)
	require.EqualValues(t, 300, own)
	require.EqualValues(t, 15, children)
	_, _, err = cpuTicks([]byte("42 (a) S 1"))
	require.Error(t, err)
}

// TestCPUSecondsOfProcessesThatEnd: one that is gone by the time it is looked at is
// asked about again, but not for ever.
func TestCPUSecondsOfProcessesThatEnd(t *testing.T) {
	const nobody = 1 << 30
	asked := 0
	_, err := CPUSeconds(func() []int {
		if asked++; asked == 1 {
			return []int{os.Getpid(), nobody}
		}
		return []int{os.Getpid()}
	})
	require.NoError(t, err)
	require.Equal(t, 2, asked)
	_, err = CPUSeconds(func() []int { return []int{nobody} })
	require.ErrorIs(t, err, os.ErrNotExist)
}

// offer runs 1,000 requests per second for ten virtual seconds.
func offer(t *testing.T, do func(context.Context) error, change func(*Open)) (r *Result) {
	synctest.Test(t, func(t *testing.T) {
		o := Open{
			Rate: 1000, Duration: 10 * time.Second, Timeout: 5 * time.Second, MaxInFlight: 100_000,
			Next:  func() Request { return Request{Do: do} },
			Sleep: func(d time.Duration) error { time.Sleep(d); return nil },
		}
		change(&o)
		var err error
		r, err = o.Run(t.Context())
		require.NoError(t, err)
		require.InEpsilon(t, 10_000, r.Succeeded()+int(r.Failures.Count)+r.Dropped, 0.07, "every due request is counted")
	})
	return r
}

func takes(d time.Duration) func(context.Context) error {
	return func(context.Context) error { time.Sleep(d); return nil }
}

func TestSlowResponsesDoNotLowerTheOfferedRate(t *testing.T) {
	r := offer(t, takes(time.Second), func(*Open) {})
	require.Zero(t, r.Dropped+int(r.Failures.Count))
	require.Equal(t, time.Second, r.Reads.Max)
}

func TestLatencyCountsFromTheDueTime(t *testing.T) {
	r := offer(t, takes(0), func(o *Open) {
		stall := 2 * time.Second
		o.Sleep = func(d time.Duration) error { time.Sleep(d + stall); stall = 0; return nil }
	})
	require.InEpsilon(t, time.Second, r.Reads.Quantile(0.9), 0.25)
}

func TestLateResponsesAreFailures(t *testing.T) {
	r := offer(t, takes(6*time.Second), func(*Open) {})
	require.Zero(t, r.Succeeded())
	require.ErrorIs(t, r.Err, context.DeadlineExceeded)
}

func TestTheBacklogIsBounded(t *testing.T) {
	r := offer(t, func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, func(o *Open) { o.MaxInFlight = 10 })
	require.EqualValues(t, 20, r.Failures.Count)
}

func TestClosedLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Sample
		loop := Closed{Callers: 4, Pause: 7 * time.Millisecond, Do: func(ctx context.Context, _ int) error { return takes(3 * time.Millisecond)(ctx) }}
		require.NoError(t, loop.Run(t.Context(), &s, For(995*time.Millisecond)))
		require.Equal(t, 400.0, s.Rate())
		require.Equal(t, 3*time.Millisecond, s.Latency.Max)

		loop.Do = func(context.Context, int) error { return errors.ErrUnsupported }
		require.ErrorIs(t, loop.Run(t.Context(), &s, For(time.Second)), errors.ErrUnsupported)
	})
}

func TestSegmentsCountsEachMessageOnce(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	a, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer a.Close()
	b, err := l.Accept()
	require.NoError(t, err)
	defer b.Close()
	for range 100 {
		_, err := a.Write([]byte{1})
		require.NoError(t, err)
		_, err = io.ReadFull(b, []byte{0})
		require.NoError(t, err)
		a, b = b, a
	}
	n, err := Segments(t.Context(), []int{l.Addr().(*net.TCPAddr).Port})
	require.NoError(t, err)
	require.InDelta(t, 100, SegmentsBetween(nil, n), 10) // retransmissions count too
	require.Zero(t, SegmentsBetween(n, nil), "the connection was closed")
}
