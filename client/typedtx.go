package client

import (
	"bytes"
	"encoding/json"
	"errors"

	"trivet/client/internal/jsonmerge"
)

// TxView provides typed access to documents within [Client.Update]. Create one with [View.In].
type TxView[T any] struct {
	v  View[T]
	tx *Tx
}

// In returns a view that reads and writes through tx. Views of different types may share a Tx.
func (v View[T]) In(tx *Tx) TxView[T] { return TxView[T]{v, tx} }

// Get is like [View.Get], with the semantics of [Tx.Get].
func (t TxView[T]) Get(key string) (Document[T], error) {
	it, err := t.tx.Get(t.v.prefix + key)
	if err != nil {
		return Document[T]{Key: key}, err
	}
	return t.v.document(it)
}

// Put replaces a document at commit. To preserve fields that T lacks, use Update.
func (t TxView[T]) Put(key string, value T, opts ...OpPutOption) error {
	return t.tx.Do(t.v.OpPut(key, value, opts...))
}

// Delete deletes a document at commit.
func (t TxView[T]) Delete(key string) error { return t.tx.Delete(t.v.prefix + key) }

// Update is like [View.Update], but calls f once and leaves the commit to the Tx.
func (t TxView[T]) Update(key string, f func(value *T, exists bool) error) (T, error) {
	var none T
	doc, err := t.Get(key)
	exists := err == nil
	if !exists && !errors.Is(err, ErrNotFound) {
		return none, err
	}
	var before []byte
	if exists {
		before, _ = json.Marshal(&doc.Value) // nil on failure: f may still repair the value
	}
	if err := f(&doc.Value, exists); err != nil {
		return none, err
	}
	text, e := t.v.encode(key, doc.Value)
	if e != nil {
		return none, e
	}
	if before != nil {
		text = t.v.merge(doc.Item.Value, before, text)
	}
	op := OpPut(t.v.prefix+key, text)
	if at, written := t.tx.written[op.key]; written {
		op.params = t.tx.ops[at].params // keeps the lease or TTL of the buffered write
	} else if doc.Item.Lease != 0 {
		op = OpPut(op.key, text, WithLease(doc.Item.Lease))
	}
	if err := t.tx.Do(op); err != nil {
		return none, err
	}
	return doc.Value, nil
}

// merge applies the change from before to after to the stored document. It writes more if the result
// would decode differently, as it can when a custom decoder requires a missing member or prefers a
// preserved one.
func (v View[T]) merge(stored, before, after []byte) []byte {
	if bytes.Equal(stored, before) {
		return after
	}
	want := v.reencode(after)
	for _, mode := range []jsonmerge.Mode{jsonmerge.Sparse, jsonmerge.Complete} {
		if merged := mode.Merge(stored, before, after); bytes.Equal(v.reencode(merged), want) {
			return merged
		}
	}
	return after
}

// reencode returns a document as T represents it, or nil if T cannot.
func (v View[T]) reencode(text []byte) []byte {
	var value T
	if json.Unmarshal(text, &value) != nil {
		return nil
	}
	text, _ = json.Marshal(&value)
	return text
}
