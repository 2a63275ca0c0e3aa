package httpapi

import (
	"unsafe"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// batchGets executes the reads of a batch that reads only single keys. It fetches them in groups while the
// response is written.
type batchGets struct {
	done int // gets returned so far
	// items is the current group, read at revision.
	items    [store.Together]store.Item
	revision uint64
	// nextGetResult reuses these messages. Allocating them would be a third of the cost of a get.
	result trivetpb.Result
	oneof  trivetpb.Result_Get
	get    trivetpb.GetResult
	item   trivetpb.Item
}

// nextGet returns the item of the next read and the revision at which it was read. The item is nil if the key does not exist, and valid
// until the next call.
func (b *batchRun) nextGet() (*store.Item, uint64) {
	g := &b.gets
	at := g.done % store.Together
	if at == 0 {
		var keys [store.Together][]byte
		n := min(len(keys), len(b.reads)-g.done)
		for i := range n {
			keys[i] = b.keyOfRead(g.done + i)
		}
		g.revision = b.store.Gets(keys[:n], g.items[:])
	}
	it, key := &g.items[at], b.keyOfRead(g.done)
	if g.done++; it.Version == 0 {
		return nil, g.revision
	}
	it.Key = unsafe.String(unsafe.SliceData(key), len(key)) // the request's memory outlives the response
	return it, g.revision
}

func (b *batchRun) keyOfRead(i int) []byte { return b.ops[b.reads[i]].Op.GetGet().GetKey() }

// nextGetResult is nextGet as a message, which is valid until the next call.
func (b *batchRun) nextGetResult() *trivetpb.Result {
	it, revision := b.nextGet()
	g := &b.gets
	g.result.Revision, g.result.Result, g.oneof.Get, g.get.Item = revision, &g.oneof, &g.get, nil
	if it != nil {
		g.get.Item, g.item.Key, g.item.Value = &g.item, b.keyOfRead(g.done-1), it.Value
		g.item.CreateRevision, g.item.ModRevision, g.item.Version, g.item.Lease = it.CreateRevision, it.ModRevision, it.Version, it.Lease
		g.item.Evictable = it.Evictable
	}
	return &g.result
}

// appendNextGet does the next read, which is op, and appends its result to a BatchResponse.
func (b *batchRun) appendNextGet(doc *document, op *trivetpb.Op) {
	it, revision := b.nextGet()
	p := doc.c.mayDo(op) // must follow the read: see gate.May
	if p == nil && it != nil && len(it.Value) > b.resultBytes {
		p = b.resultTooLarge()
	}
	if p != nil {
		refused := &trivetpb.Result{Problem: p}
		b.readBytes += refused.SizeVT()
		doc.ProtoResult(refused)
		return
	}
	b.readBytes += doc.ProtoGet(revision, it)
}
