package logqueue

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// output calls before at each write, which fails halfway if that returns an error.
type output struct {
	strings.Builder
	before func() error
}

func (o *output) Write(p []byte) (int, error) {
	err := o.before()
	if err != nil {
		p = p[:len(p)/2]
	}
	o.Builder.Write(p)
	return len(p), err
}

func taking(d time.Duration) *output {
	return &output{before: func() error { time.Sleep(d); return nil }} // virtual
}

func TestWriteIsSynchronousWhileTheOutputIsFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := taking(10 * time.Microsecond)
		q := New(out)
		for i := range 1000 {
			fmt.Fprintln(q, i)
			require.True(t, strings.HasSuffix(out.String(), fmt.Sprintln(i)))
		}
	})
}

func TestASlowOutputDelaysCallersOnlyBriefly(t *testing.T) {
	for _, latency := range []time.Duration{time.Millisecond, 15 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			q, began := New(taking(latency)), time.Now()
			for range 500 {
				fmt.Fprintln(q, "line")
				time.Sleep(20 * time.Millisecond) // virtual
			}
			require.LessOrEqual(t, time.Since(began), 10*time.Second+11*waitPerSecond)
			time.Sleep(time.Hour) // virtual
		})
	}
}

func TestQueueKeepsAuditRecordsAndTheFinalErrorWhileOutputIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		out := &output{before: func() error { <-resume; return nil }}
		q, began := New(out), time.Now()
		for range maxBytes/1024 + 7 {
			fmt.Fprintf(q, "%1023s\n", "line")
		}
		fmt.Fprintln(q.Audit(), "record")
		require.ErrorIs(t, q.Confirm([]byte("late\n"), time.Hour), errBlocked)
		require.Equal(t, waitPerSecond, time.Since(began))
		q.Flush("failed\n")
		require.Equal(t, waitPerSecond+flushTimeout, time.Since(began))
		require.True(t, q.AuditUnreported())

		close(resume)
		q.Flush("")
		require.False(t, q.AuditUnreported())
		require.Equal(t, 1, strings.Count(out.String(), "dropped 7 lines"))
		require.True(t, strings.HasSuffix(out.String(), "line\nrecord\nlate\nfailed\n"))
	})
}

func TestEveryLineIsWrittenInOrderOrReportedAsDropped(t *testing.T) {
	const each = 1000
	padding := strings.Repeat("x", 8<<10)
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			rnd, healed := rand.New(rand.NewPCG(seed, 0)), time.Now().Add(time.Minute)
			out := &output{before: func() error {
				if n := rnd.IntN(200); n == 0 {
					time.Sleep(300 * time.Millisecond) // virtual
				} else if n < 20 && time.Now().Before(healed) {
					return syscall.ENOSPC
				}
				return nil
			}}
			q := New(out)
			q.SetNotice(func(lines, records uint64) []byte { return fmt.Appendf(nil, "dropped %d %d .\n", lines, records) })
			for i := range each {
				fmt.Fprintln(q, "line", ordinary, 2*i, padding, ".")
				fmt.Fprintln(q.Audit(), "line", audit, 2*i+1, padding, ".")
				time.Sleep(time.Millisecond) // virtual
			}
			time.Sleep(time.Hour) // virtual
			q.Flush("end\n")

			var written, reported [2]int
			last := -1
			for text := range strings.Lines(out.String()) {
				if !strings.HasSuffix(text, ".\n") {
					continue // a partially written line
				}
				var kind string
				var a, b int
				_, err := fmt.Sscan(text, &kind, &a, &b)
				require.NoError(t, err)
				if kind == "dropped" {
					reported = [2]int{reported[0] + a, reported[1] + b}
					continue
				}
				require.Greater(t, b, last)
				written[a], last = written[a]+1, b
			}
			lines, records := q.Dropped()
			require.Equal(t, [2]int{int(lines), int(records)}, reported)
			require.Equal(t, [2]int{each - written[0], each - written[1]}, reported)
		})
	}
}

// The records of one batch request can exceed maxBytes, and those of other requests arrive while they are written.
func TestLargeBatchesOfAuditRecordsAreKeptUpToALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(taking(50 * time.Millisecond))
		batch := strings.Repeat(strings.Repeat("x", 511)+"\n", 4096)
		for range 4 {
			fmt.Fprint(q.Audit(), batch)
		}
		fmt.Fprintln(q.Audit(), "record")
		_, dropped := q.Dropped()
		require.Zero(t, dropped)

		for range 16 {
			fmt.Fprint(q.Audit(), batch)
		}
		_, dropped = q.Dropped()
		require.NotZero(t, dropped)
		q.Flush("")
	})
}

// Callers that never waited would add records faster than a slow output writes them, so it would never become idle.
func TestConfirmSucceedsAgainAfterASlowOutputHasStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stall := 5 * time.Second
		q := New(&output{before: func() error { time.Sleep(stall + 2*time.Millisecond); stall = 0; return nil }}) // virtual
		var err error
		for range 10_000 {
			err = q.Confirm([]byte("record\n"), time.Second)
			time.Sleep(time.Millisecond) // virtual
		}
		time.Sleep(time.Hour) // virtual
		require.NoError(t, err)
	})
}
