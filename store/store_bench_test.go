package store

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"

	"trivet/internal/trivetpb"
)

// benchKey returns the i-th key, of 32 bytes.
func benchKey(i int) []byte { return fmt.Appendf(nil, "bench/key/%022d", i) }

func putCommand(key, value []byte) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{
		Put: &trivetpb.PutOp{Key: key, Value: value}}}}}
}

// benchStore returns a store with this many keys, whose values have valueBytes.
func benchStore(b testing.TB, keys, valueBytes int) *Store {
	b.Helper()
	s := New()
	for i := 0; i < keys; {
		e := &trivetpb.Entry{}
		for ; len(e.Commands) < 1024 && i < keys; i++ {
			// A prime step, so that keys do not come in order.
			e.Commands = append(e.Commands, putCommand(benchKey(i*7_919%keys), bytes.Repeat([]byte{byte(i)}, valueBytes)))
		}
		if _, err := s.Apply(s.Index()+1, e); err != nil {
			b.Fatal(err)
		}
	}
	return s
}

func benchEntry(commands, keys, valueBytes int) *trivetpb.Entry {
	e := &trivetpb.Entry{}
	for range commands {
		e.Commands = append(e.Commands, putCommand(benchKey(rand.IntN(keys)), make([]byte, valueBytes)))
	}
	return e
}

// BenchmarkApplyPut applies entries of puts to a store of 100,000 keys. The figure to look at is
// ns/put.
func BenchmarkApplyPut(b *testing.B) {
	for _, commands := range []int{1, 64, 1024} {
		for _, valueBytes := range []int{64, 256, 4096} {
			b.Run(fmt.Sprintf("commands=%d/value=%d", commands, valueBytes), func(b *testing.B) {
				const keys = 100_000
				s := benchStore(b, keys, valueBytes)
				entries := make([]*trivetpb.Entry, 16)
				for i := range entries {
					entries[i] = benchEntry(commands, keys, valueBytes)
				}
				b.ReportAllocs()
				b.ResetTimer()
				for i := range b.N {
					if _, err := s.Apply(s.Index()+1, entries[i%len(entries)]); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*commands), "ns/put")
			})
		}
	}
}

// BenchmarkApplyTxn applies entries of txns, each with a comparison and two puts, to a store of
// 100,000 keys: on the member that has proposed them, whose callers get the results, and on the
// others.
func BenchmarkApplyTxn(b *testing.B) {
	for _, commands := range []int{1, 64} {
		for _, reuse := range []bool{false, true} {
			b.Run(fmt.Sprintf("commands=%d/reuse=%v", commands, reuse), func(b *testing.B) { benchmarkApplyTxn(b, commands, reuse) })
		}
	}
}

func benchmarkApplyTxn(b *testing.B, commands int, reuse bool) {
	const keys = 100_000
	s := benchStore(b, keys, 256)
	entries := make([]*trivetpb.Entry, 256)
	for i := range entries {
		puts := benchEntry(2*commands, keys, 256).Commands
		entries[i] = &trivetpb.Entry{}
		for n := range commands {
			entries[i].Commands = append(entries[i].Commands, txnCommand(puts[2*n].GetOp(), puts[2*n+1].GetOp()))
		}
	}
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		if _, err := s.Apply(s.Index()+1, entries[i%len(entries)]); err != nil {
			b.Fatal(err)
		}
		if reuse {
			s.Reuse()
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*commands), "ns/txn")
}

// txnCommand returns a txn that does ops if the key of the first one exists.
func txnCommand(ops ...*trivetpb.Op) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{
		If:   []*trivetpb.Compare{{Key: ops[0].GetPut().Key, Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_GREATER}},
		Then: ops,
	}}}}}
}

func BenchmarkGet(b *testing.B) {
	const keys = 100_000
	s := benchStore(b, keys, 256)
	key := benchKey(4_711)
	b.ReportAllocs()
	for b.Loop() {
		if _, ok, _ := s.Get(key); !ok {
			b.Fatal("missing")
		}
	}
}

func BenchmarkRange1000(b *testing.B) {
	s := benchStore(b, 100_000, 256)
	v, err := s.View(0)
	if err != nil {
		b.Fatal(err)
	}
	defer v.Close()
	r := &trivetpb.KeyRange{Start: benchKey(50_000), End: benchKey(51_000)}
	for b.Loop() {
		n := 0
		for range v.Range(r, RangeOptions{}) {
			n++
		}
		if n != 1000 {
			b.Fatal(n)
		}
	}
}

// BenchmarkRange100 reads 100 items from a random key on. It copies them as for a response, so that cache
// misses count.
func BenchmarkRange100(b *testing.B) {
	const keys, count = 100_000, 100
	s := benchStore(b, keys, 256)
	v, err := s.View(0)
	if err != nil {
		b.Fatal(err)
	}
	defer v.Close()
	var response []byte
	r := rand.New(rand.NewPCG(1, 2))
	b.ReportAllocs()
	for b.Loop() {
		response = response[:0]
		start := r.IntN(keys - count)
		for it := range v.Range(&trivetpb.KeyRange{Start: benchKey(start), End: benchKey(start + count)}, RangeOptions{}) {
			response = append(append(response, it.Key...), it.Value...)
		}
		if len(response) != count*(32+256) {
			b.Fatal(len(response))
		}
	}
}

// BenchmarkCount counts almost all keys, now and as of 10,000 revisions ago.
func BenchmarkCount(b *testing.B) {
	s := benchStore(b, 1_000_000, 8)
	r := &trivetpb.KeyRange{Start: benchKey(5)}
	for _, back := range []uint64{0, 10_000} {
		b.Run(fmt.Sprintf("back=%d", back), func(b *testing.B) {
			v, err := s.View(s.Revision() - back)
			if err != nil {
				b.Fatal(err)
			}
			defer v.Close()
			for b.Loop() {
				v.Count(r)
			}
		})
	}
}

// BenchmarkViewAndWrite opens a View for each entry with one put. It shows what copying the changed
// nodes costs.
func BenchmarkViewAndWrite(b *testing.B) {
	const keys = 100_000
	s := benchStore(b, keys, 256)
	e := benchEntry(1, keys, 256)
	b.ReportAllocs()
	for b.Loop() {
		v, err := s.View(0)
		if err != nil {
			b.Fatal(err)
		}
		if _, err := s.Apply(s.Index()+1, e); err != nil {
			b.Fatal(err)
		}
		v.Close()
	}
}

func BenchmarkSnapshot(b *testing.B) {
	s := benchStore(b, 100_000, 256)
	b.SetBytes(int64(s.Stats().Bytes))
	for b.Loop() {
		v, err := s.View(0)
		if err != nil {
			b.Fatal(err)
		}
		if err := v.WriteSnapshot(io.Discard); err != nil {
			b.Fatal(err)
		}
		v.Close()
	}
}

// BenchmarkRestore loads a snapshot as a starting member does. The history holds every key, as just after an
// import.
func BenchmarkRestore(b *testing.B) {
	for _, c := range []struct {
		name             string
		keys, valueBytes int
	}{{"100k", 100_000, 256}, {"1M", 1_000_000, 64}} {
		b.Run(c.name, func(b *testing.B) {
			s := New()
			for i := 0; i < c.keys; {
				ops := make([]*trivetpb.Op, 500)
				for j := range ops {
					ops[j] = putCommand(benchKey(i*7_919%c.keys), bytes.Repeat([]byte{byte(i)}, c.valueBytes)).GetOp()
					i++
				}
				txn := &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{Then: ops}}}}}
				if _, err := s.Apply(s.Index()+1, &trivetpb.Entry{Commands: []*trivetpb.Command{txn}}); err != nil {
					b.Fatal(err)
				}
			}
			v, err := s.View(0)
			if err != nil {
				b.Fatal(err)
			}
			defer v.Close()
			var file bytes.Buffer
			if err := v.WriteSnapshot(&file); err != nil {
				b.Fatal(err)
			}
			b.SetBytes(int64(s.Stats().Bytes))
			for b.Loop() {
				if err := New().Restore(bytes.NewReader(file.Bytes())); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkMemory reports the heap for each of a million keys of 32 bytes with values of 64 (96
// bytes of data), including the history of 100,000 revisions.
func BenchmarkMemory(b *testing.B) {
	const keys = 1_000_000
	for b.Loop() {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		s := benchStore(b, keys, 64)
		runtime.GC()
		runtime.ReadMemStats(&after)
		b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/keys, "B/key")
		runtime.KeepAlive(s)
	}
}
