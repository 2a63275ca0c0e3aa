package store

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"trivet/internal/trivetpb"
	"trivet/store/internal/statehash"
)

const benchOrders = 300_000

// orderEntries returns an import of documents of about 320 bytes.
func orderEntries() []*trivetpb.Entry { return orderEntriesOf(benchOrders) }

func orderEntriesOf(orders int) (entries []*trivetpb.Entry) {
	var txn *trivetpb.TxnOp
	for i := range uint64(orders) {
		if i%128 == 0 {
			txn = &trivetpb.TxnOp{}
			entries = append(entries, &trivetpb.Entry{Commands: []*trivetpb.Command{opCommand(&trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: txn}})}})
		}
		r := statehash.Scramble(i)
		txn.Then = append(txn.Then, putOp(fmt.Sprint("orders/", i), fmt.Sprintf(
			`{"id":%d,"ref":"%016x%016[2]x","customer":"c%d","status":%q,"created":"2026-%02d-%02dT%02d:%02d:00Z","cents":%d,"currency":"EUR",`+
				`"address":{"street":"Harbor","city":"Leiden","zip":"23110"},"items":[{"sku":"s123","quantity":2}],"note":"%x, leave it with the neighbor if need be"}`,
			i, r, r%(benchOrders/50), []string{"paid", "shipped", "new"}[r>>32%3], i%12+1, i%28+1, i%24, i%60, r%99999, r>>(r%32))))
	}
	return entries
}

func timeIndex(name, field string) *trivetpb.IndexSpec {
	spec := indexSpec(name, "orders/", false, field, "/created")
	spec.Fields[1].Type = trivetpb.IndexField_TIME
	return spec
}

func reportPerOrder(b *testing.B, cpu time.Duration) {
	b.ReportMetric(float64(cpu)/float64(b.N*benchOrders), "cpu-ns/document")
}

func BenchmarkIndexedImport(b *testing.B) {
	entries := orderEntries()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var cpu time.Duration
	for b.Loop() {
		s := storeAt(b, Level)
		apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(indexSpec("ref", "orders/", true, "/ref")), createIndex(timeIndex("customer", "/customer"))}})
		cpu -= threadTime()
		for _, e := range entries {
			apply(b, s, e)
		}
		cpu += threadTime()
	}
	reportPerOrder(b, cpu)
}

// BenchmarkIndexedPatch changes a field that no index has.
func BenchmarkIndexedPatch(b *testing.B) {
	s := storeAt(b, Level)
	apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(indexSpec("ref", "orders/", true, "/ref")), createIndex(timeIndex("customer", "/customer"))}})
	for _, e := range orderEntries() {
		apply(b, s, e)
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var ops [16]*trivetpb.Op
	start := threadTime()
	for n := uint64(0); b.Loop(); {
		for i := range ops {
			n++
			ops[i] = patchOp(fmt.Sprint("orders/", statehash.Scramble(n)%benchOrders), fmt.Sprintf(`{"cents":%d}`, n))
		}
		do(b, s, ops[:]...)
	}
	b.ReportMetric(float64(threadTime()-start)/float64(b.N*len(ops)), "cpu-ns/document")
}

func BenchmarkIndexBuild(b *testing.B) {
	s := storeAt(b, Level)
	for _, e := range orderEntries() {
		apply(b, s, e)
	}
	for _, spec := range []*trivetpb.IndexSpec{timeIndex("status", "/status"), timeIndex("customer", "/customer"), indexSpec("unique", "orders/", true, "/ref")} {
		b.Run(spec.Name, func(b *testing.B) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			start := threadTime()
			for b.Loop() {
				apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(spec)}})
				for s.state.indexes.building() != nil {
					apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{expire()}})
				}
				if count := s.state.indexes.all[0].count; count != benchOrders {
					b.Fatalf("the index has %d entries", count)
				}
				apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{dropIndex(spec.Name)}})
			}
			reportPerOrder(b, threadTime()-start)
		})
	}
}

func BenchmarkIndexQuery(b *testing.B) {
	s := storeAt(b, Level)
	apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(timeIndex("customer", "/customer"))}})
	for _, e := range orderEntries() {
		apply(b, s, e)
	}
	v := view(b, s, 0)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var response []byte
	start := threadTime()
	for i := uint64(0); b.Loop(); i++ {
		page, p := v.Query("customer", IndexQuery{Equal: [][]byte{fmt.Appendf(nil, `"c%d"`, statehash.Scramble(i)%(benchOrders/50))}, Limit: 50, Reverse: true, NoCount: true})
		if p != nil || len(page.Items) == 0 {
			b.Fatal(p)
		}
		response = response[:0]
		for _, it := range page.Items {
			response = append(append(response, it.Key...), it.Value...)
		}
	}
	b.ReportMetric(float64(threadTime()-start)/float64(b.N), "cpu-ns/op")
}
