package store

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

// BenchmarkLargestCommands reports how long the largest command of each kind blocks other writes, in a store of
// a million indexed documents: the CPU time of its entry, and of the longest background step that follows.
// tools/bench/README.md has the results. Run it with -benchtime 1x.
func BenchmarkLargestCommands(b *testing.B) {
	const million = 1_000_000
	s := storeAt(b, Level)
	for _, c := range []*trivetpb.Command{tagIndex(), createIndex(indexSpec("a", "d/", true, "/a")), createIndex(indexSpec("pad", "d/", false, "/pad"))} {
		fine(b, s, 0, c)
	}
	lease := fine(b, s, 0, grant(MaxTTLMS)).GetLease().Lease
	fillStore(b, s, million, func(i int) *trivetpb.Op {
		return leasePut(documentKey(i), taggedDocument(i, 5), lease*cast.Bit(i < MaxLeaseKeys))
	})
	txn := func(n int, op func(i int) *trivetpb.Op) *trivetpb.Command {
		t := txnOp()
		for i := range n {
			t.GetTxn().Then = append(t.GetTxn().Then, op(i))
		}
		return opCommand(t)
	}
	members := func(bytes int) string { // the slowest kind of document
		var text strings.Builder
		for i := 0; text.Len() < bytes; i++ {
			fmt.Fprintf(&text, `"%x":0,`, i)
		}
		return "{" + text.String() + `"n":0}`
	}
	var clockMS uint64
	for _, c := range []struct {
		name    string
		prepare func(b *testing.B) *trivetpb.Command
	}{
		{"prefix comparison", func(*testing.B) *trivetpb.Command {
			return opCommand(ifOp(&trivetpb.Compare{Range: PrefixRange([]byte("d/0")), Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_GREATER}))
		}},
		{"sorted range", func(*testing.B) *trivetpb.Command {
			op := rangeOp(documentKey(0), documentKey(490_000))
			op.GetRange().Limit, op.GetRange().Sort = MaxRangeItems, trivetpb.RangeOp_VALUE
			return opCommand(txnOp(op, putOp("other", "")))
		}},
		{"quota with indexes", func(*testing.B) *trivetpb.Command { return quotaWithIndexes("d/", 1<<40, true) }},
		{"index build", func(*testing.B) *trivetpb.Command { return createIndex(indexSpec("b", "d/", false, "/a")) }},
		{"index drop", func(*testing.B) *trivetpb.Command { return dropIndex("b") }},
		{"lease revocation", func(*testing.B) *trivetpb.Command { return revoke(lease) }},
		{"range delete", func(*testing.B) *trivetpb.Command {
			return opCommand(deleteRangeOp(documentKey(million-MaxDeleteKeys), documentKey(million)))
		}},
		{"compaction", func(*testing.B) *trivetpb.Command { return compactTo(s.Revision()) }},
		{"range delete of jobs", func(b *testing.B) *trivetpb.Command {
			fillStore(b, s, MaxDeleteKeys, func(i int) *trivetpb.Op {
				op := enqueueOp("q", "", 0)
				op.GetEnqueue().Group = fmt.Append(nil, i%1000)
				return op
			})
			return opCommand(deleteRangeOp("queues/q/data/", "queues/q/data0"))
		}},
		{"range delete of TTLs", func(b *testing.B) *trivetpb.Command {
			fillStore(b, s, MaxDeleteKeys, func(i int) *trivetpb.Op { return ttlPut(fmt.Sprint("t/", i), "", 1000) })
			return opCommand(deleteRangeOp("t/", "t0"))
		}},
		{"expiry of TTLs", func(b *testing.B) *trivetpb.Command {
			fillStore(b, s, 300_000, func(i int) *trivetpb.Op { return ttlPut(fmt.Sprint("t/", i), "", 1000) })
			clockMS += 1000
			return expire()
		}},
		{"16 MiB of indexed puts", func(*testing.B) *trivetpb.Command {
			return txn(512, func(i int) *trivetpb.Op {
				return putOp(fmt.Sprint("d/large", i), strings.Replace(taggedDocument(million+i, 64), "{", `{"more":`+members(30_000)+",", 1))
			})
		}},
		{"16 MB of patched documents", func(b *testing.B) *trivetpb.Command {
			fillStore(b, s, 19, func(i int) *trivetpb.Op { return putOp(fmt.Sprint("p/", i), members(840_000)) })
			return txn(19, func(i int) *trivetpb.Op { return patchOp(fmt.Sprint("p/", i), `{"n":1}`) })
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			timed := func(c *trivetpb.Command) time.Duration {
				start := threadTime()
				require.Nil(b, apply(b, s, &trivetpb.Entry{ClockMs: clockMS, Commands: []*trivetpb.Command{c}})[0].Problem)
				return threadTime() - start
			}
			command := c.prepare(b)
			runtime.GC()
			entry := timed(command)
			var longest, all time.Duration
			for next := s.state.earliest(); s.state.hasSteps() || next.IsDue(clockMS); next = s.state.earliest() {
				step := timed(expire())
				longest, all = max(longest, step), all+step
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(entry.Seconds()*1000, "entry-ms")
			b.ReportMetric(longest.Seconds()*1000, "longest-step-ms")
			b.ReportMetric(all.Seconds()*1000, "all-steps-ms")
		})
	}
}
