package store

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/cputime"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

func TestWriteVerifiedRejectsCorruptAndTruncatedSnapshots(t *testing.T) {
	s := fullStore(t)
	for i, key := range []string{"long/a", "long/a", "long/b", "long/c", "long/d"} { // values that are not copied
		do(t, s, putOp(key, strings.Repeat(key, 1000-i)))
	}
	var file bytes.Buffer
	require.NoError(t, s.WriteVerified(&file, view(t, s, 0).WriteSnapshot))
	require.Equal(t, snapshotOf(t, s).Bytes(), file.Bytes())

	for at := 0; at < file.Len(); at += 97 {
		changed := slices.Clone(file.Bytes())
		changed[at]++
		for _, bad := range [][]byte{changed, file.Bytes()[:at]} {
			err := s.WriteVerified(io.Discard, func(w io.Writer) error { _, err := w.Write(bad); return err })
			require.ErrorIs(t, err, ErrSnapshotUnloadable, "byte %d", at)
		}
	}
	require.ErrorIs(t, s.verifyOwn(nil), ErrSnapshotUnloadable, "the reader panics")
}

func TestWriteVerifiedDoesNotReportAWriteErrorAsAnUnloadableSnapshot(t *testing.T) {
	s := fullStore(t)
	r, full := io.Pipe()
	r.CloseWithError(io.ErrShortWrite)
	err := s.WriteVerified(full, view(t, s, 0).WriteSnapshot)
	require.ErrorIs(t, err, io.ErrShortWrite)
	require.NotErrorIs(t, err, ErrSnapshotUnloadable)
}

// ordersStore has orders with two indexes or a TTL each, and no history.
func ordersStore(t testing.TB, keys int, ttls bool) *Store {
	s := storeAt(t, Level)
	if !ttls {
		apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(indexSpec("ref", "orders/", true, "/ref")), createIndex(timeIndex("customer", "/customer"))}})
	}
	for _, e := range orderEntriesOf(keys) {
		for _, op := range e.Commands[0].GetOp().GetTxn().Then {
			op.GetPut().TtlMs = 3_600_000 * cast.Bit(ttls)
		}
		require.Nil(t, apply(t, s, e)[0].Problem)
	}
	for s.Stats().CompactRevision < s.Revision() {
		apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{compactTo(s.Revision())}})
	}
	return s
}

func allocatedBy(f func()) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return float64(after.TotalAlloc - before.TotalAlloc)
}

// Garbage counts: a member near its memory limit is killed before the collector catches up.
func TestVerificationAllocatesLittlePerTTL(t *testing.T) {
	allocated := func(keys int) float64 {
		s := storeAt(t, Level)
		for i := range keys {
			do(t, s, ttlPut(fmt.Sprintf("sessions/%032d", i), "", 60_000))
		}
		file := snapshotOf(t, s)
		return allocatedBy(func() {
			_, err := VerifySnapshot(file)
			require.NoError(t, err)
		})
	}
	const keys = 5000 // enough to fill the decoder's buffers
	require.Less(t, (allocated(3*keys)-allocated(keys))/(2*keys), 50.0, "bytes per key, with its retained change")
}

// BenchmarkVerifiedSnapshot compares the process's CPU time, including garbage collection.
func BenchmarkVerifiedSnapshot(b *testing.B) {
	const keys = 250_000
	for _, kind := range []string{"indexes", "ttls"} {
		b.Run(kind, func(b *testing.B) {
			s := ordersStore(b, keys, kind == "ttls")
			v := view(b, s, 0)
			var file bytes.Buffer
			layout, err := v.WriteSnapshotAfter(&file, nil, nil)
			require.NoError(b, err)
			for _, changed := range []string{"all", "nothing"} {
				b.Run("changed="+changed, func(b *testing.B) {
					write := func(w io.Writer) (err error) {
						_, err = v.WriteSnapshotAfter(w, map[string]*SnapshotLayout{"nothing": layout}[changed], bytes.NewReader(file.Bytes()))
						return err
					}
					require.NoError(b, s.WriteVerified(io.Discard, write))
					var cpu, allocated [2]float64
					for b.Loop() {
						if changed == "all" {
							s.snapshots.verified.Store(nil)
						}
						for i, run := range []func() error{func() error { return write(io.Discard) }, func() error { return s.WriteVerified(io.Discard, write) }} {
							start, _ := cputime.Used()
							allocated[i] += allocatedBy(func() { require.NoError(b, run()) })
							end, _ := cputime.Used()
							cpu[i] += (end - start).Seconds()
						}
					}
					b.ReportMetric(cpu[0]/float64(b.N), "unverified-cpu-s")
					b.ReportMetric(cpu[1]/cpu[0], "cpu-ratio")
					b.ReportMetric((allocated[1]-allocated[0])/float64(b.N*keys), "added-B/key")
				})
			}
		})
	}
}
