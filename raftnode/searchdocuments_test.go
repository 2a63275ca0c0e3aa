package raftnode

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// largeDocumentBytes exceeds the size above which an index remembers a document's values instead of parsing it again.
const largeDocumentBytes = 1100

// indexDocuments overwrites and deletes a few indexed documents, most of them large, until ctx is done. After each
// write, it checks the index of one member.
func (r *search) indexDocuments(ctx context.Context) {
	rnd, keys := newRandom(int64(r.seed)), &trivetpb.KeyRange{Start: []byte("large/"), End: []byte("large0")}
	spec := &trivetpb.IndexSpec{Name: "large", Prefix: keys.Start, Fields: []*trivetpb.IndexField{{Field: "/n", Type: trivetpb.IndexField_DECIMAL}}}
	for created := false; ctx.Err() == nil; time.Sleep(r.scaled(time.Duration(rnd.Intn(int(time.Second))))) { // virtual
		created = created || r.callAnyone(rnd, wrapIn(new(trivetpb.Command), spec)).Problem == nil
		key, padding := fmt.Append(nil, "large/", rnd.Intn(3)), strings.Repeat("x", oneOf(rnd, 0, largeDocumentBytes, largeDocumentBytes, largeDocumentBytes))
		op := wrapIn(new(trivetpb.Op), &trivetpb.PutOp{Key: key, Value: fmt.Appendf(nil, `{"n":%d,"padding":%q}`, rnd.Intn(10), padding)})
		if rnd.Intn(8) == 0 {
			op = wrapIn(new(trivetpb.Op), &trivetpb.DeleteOp{Key: key})
		}
		r.callAnyone(rnd, wrapIn(new(trivetpb.Command), op))
		if up := r.up(); len(up) > 0 {
			r.checkIndex(oneOf(rnd, up...), spec.Name, keys)
			r.checkQuery(rnd, oneOf(rnd, up...), spec.Name)
		}
	}
}

// checkQuery queries a member's index, which may be out of date, and sends a transaction that depends on the result.
// The transaction also reads the documents, which must be those of the query if its check holds. If the page had a
// next page, there must be more documents.
func (r *search) checkQuery(rnd *random, n *Node, index string) {
	view, err := n.store.View(0)
	if err != nil {
		return
	}
	defer view.Close()
	page, p := view.Query(index, store.IndexQuery{Check: true, NoCount: true, Limit: rnd.Intn(3)})
	if p != nil || n.store.Level() < store.MinLevel {
		return
	}
	read := []*trivetpb.Op{wrapIn(new(trivetpb.Op), &trivetpb.RangeOp{Range: page.Check.Range})}
	txn := &trivetpb.TxnOp{If: []*trivetpb.Compare{page.Check}, Then: read, Else: read}
	result := r.callAnyone(rnd, wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), txn))).GetTxn()
	if !result.GetSucceeded() {
		return // the check also fails while a restored index is being built
	}
	// The field is one digit at the start of the document, so these texts sort like the index.
	describe := func(key string, value []byte, revision uint64) string {
		return fmt.Sprintf("%.6s %s@%d %d", value, key, revision, len(value))
	}
	var before, after []string
	for _, item := range page.Items {
		before = append(before, describe(item.Key, item.Value, item.ModRevision))
	}
	for _, item := range result.Results[0].GetRange().GetItems() {
		after = append(after, describe(string(item.Key), item.Value, item.ModRevision))
	}
	slices.Sort(after)
	if more := len(after) > len(before); more != (page.Next != nil) || !slices.Equal(before, after[:min(len(before), len(after))]) {
		r.violation("the check of a query that returned %q and the next page %q held for the documents %q", before, page.Next, after)
	}
}

// checkIndex requires that a ready index lists each document once, in the order of its field.
func (r *search) checkIndex(n *Node, name string, keys *trivetpb.KeyRange) {
	view, err := n.store.View(0)
	if err != nil {
		return
	}
	defer view.Close()
	if info, exists := view.Index(name); !exists || info.State == trivetpb.SnapshotIndex_BUILDING {
		return
	}
	// The field is one digit at the start of the document, so these texts sort like the index.
	entry := func(item store.Item) string { return fmt.Sprintf("%.6s %s", item.Value, item.Key) }
	var got, want []string
	page, p := view.Query(name, store.IndexQuery{})
	for _, item := range page.Items {
		got = append(got, entry(item))
	}
	for item := range view.Range(keys, store.RangeOptions{}) {
		want = append(want, entry(item))
	}
	if slices.Sort(want); p != nil || !slices.Equal(got, want) {
		r.violation("the index at %s returned %q and the problem %v, but the documents are %q", n.ID(), got, p, want)
	}
}
