package store

import (
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"trivet/internal/trivetpb"
)

// BenchmarkMillion measures the store's design targets on a million keys of 32 + 256 bytes, accessed at random:
// puts and gets per second on one goroutine, put latency during a snapshot, and memory overhead per key.
//
// The targets on one core are 500,000 puts and 1,500,000 gets a second, no put delayed by a millisecond, and
// less than 200 bytes.
func BenchmarkMillion(b *testing.B) {
	const keys, valueBytes = 1_000_000, 256
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	s := benchStore(b, keys, valueBytes)
	runtime.GC()
	runtime.ReadMemStats(&after)
	perKey := float64(after.HeapAlloc-before.HeapAlloc)/keys - 32 - valueBytes

	names := make([][]byte, 1<<16)
	for i := range names {
		names[i] = benchKey(rand.IntN(keys))
	}
	b.Run("get", func(b *testing.B) {
		b.ReportMetric(perKey, "overhead-B/key")
		for i := range b.N {
			if _, ok, _ := s.Get(names[i&(len(names)-1)]); !ok {
				b.Fatal("a key is missing")
			}
		}
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "gets/s")
	})

	b.Run("gets", func(b *testing.B) { // as in a batch
		items := make([]Item, Together)
		for i := 0; i < b.N; i += Together {
			at := i & (len(names) - 1)
			s.Gets(names[at:at+Together], items)
			if items[Together-1].Version == 0 {
				b.Fatal("a key is missing")
			}
		}
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "gets/s")
	})

	// Entries are decoded here, as a member decodes those that raft delivers.
	encoded := make([][]byte, 64)
	for i := range encoded {
		data, err := benchEntry(256, keys, valueBytes).MarshalVT()
		if err != nil {
			b.Fatal(err)
		}
		encoded[i] = data
	}
	apply := func(i int, decode bool, entries []*trivetpb.Entry) {
		e := entries[i%len(entries)]
		if decode {
			e = new(trivetpb.Entry)
			if err := e.UnmarshalVT(encoded[i%len(encoded)]); err != nil {
				b.Fatal(err)
			}
		}
		if _, err := s.Apply(s.Index()+1, e); err != nil {
			b.Fatal(err)
		}
	}
	entries := make([]*trivetpb.Entry, 64)
	for i := range entries {
		entries[i] = benchEntry(256, keys, valueBytes)
	}
	for _, decode := range []bool{false, true} {
		name := "put"
		if decode {
			name = "decode+put"
		}
		b.Run(name, func(b *testing.B) {
			for i := range b.N {
				apply(i, decode, entries)
			}
			b.ReportMetric(float64(b.N*256)/b.Elapsed().Seconds(), "puts/s")
		})
	}

	b.Run("put-during-snapshot", func(b *testing.B) {
		view, err := s.View(0)
		if err != nil {
			b.Fatal(err)
		}
		defer view.Close()
		done := make(chan error, 1)
		start := time.Now()
		go func() { done <- view.WriteSnapshot(io.Discard) }()
		var stalls stalls
		puts := 0
		for {
			select {
			case err := <-done:
				if err != nil {
					b.Fatal(err)
				}
				stalls.report(b)
				b.ReportMetric(time.Since(start).Seconds(), "snapshot-s")
				b.ReportMetric(float64(puts), "puts")
				return
			default:
			}
			e := &trivetpb.Entry{Commands: entries[puts%64].Commands[:1]}
			if puts%16 == 0 { // a new key: this one copies nodes of the tree
				e.Commands = []*trivetpb.Command{putCommand(benchKey(keys+puts), nil)}
			}
			stalls.apply(b, s, e)
			puts++
		}
	})
}

// BenchmarkMillionCreated creates a million keys, one per entry. The slowest put reveals pauses from growing a
// data structure.
func BenchmarkMillionCreated(b *testing.B) {
	const keys = 1_000_000
	for range b.N {
		s := New()
		value := make([]byte, 256)
		var stalls stalls
		for i := range keys {
			stalls.apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{putCommand(benchKey(i*7_919%keys), value)}})
		}
		stalls.report(b)
		b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*keys), "ns/put")
	}
}

// stalls measures calls of Apply by elapsed time and by the thread's CPU time. Elapsed time includes
// preemption, which takes about 10 ms on one core during a snapshot. CPU time includes only the call's own work
// and its garbage collection assists. On a virtual machine, even an empty loop shows outliers of 0.2 to 3 ms,
// so it reports percentiles and the number of calls over a millisecond as well as the maximum.
type stalls struct {
	clock, cpu [2000]int // calls by microseconds
	calls      int
	worst      time.Duration // of cpu
}

func (m *stalls) apply(b *testing.B, s *Store, e *trivetpb.Entry) {
	runtime.LockOSThread()
	at, used := time.Now(), threadTime()
	_, err := s.Apply(s.Index()+1, e)
	used, took := threadTime()-used, time.Since(at)
	runtime.UnlockOSThread()
	if err != nil {
		b.Fatal(err)
	}
	m.clock[min(int(took.Microseconds()), len(m.clock)-1)]++
	m.cpu[min(int(used.Microseconds()), len(m.cpu)-1)]++
	m.calls++
	m.worst = max(m.worst, used)
}

func (m *stalls) report(b *testing.B) {
	percentile := func(calls []int, above int) float64 {
		for us, call := range slices.Backward(calls) {
			if above -= call; above < 0 {
				return float64(us + 1)
			}
		}
		return 0
	}
	over := 0
	for _, n := range m.cpu[1000:] {
		over += n
	}
	b.ReportMetric(percentile(m.clock[:], m.calls/1000), "p99.9-clock-µs")
	b.ReportMetric(percentile(m.cpu[:], m.calls/10_000), "p99.99-cpu-µs")
	b.ReportMetric(float64(m.worst.Nanoseconds())/1000, "worst-cpu-µs")
	b.ReportMetric(float64(over), "cpu>1ms")
}
