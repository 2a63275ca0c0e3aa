package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"iter"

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

// Query is like [View.Query], with the semantics of [Tx.Query].
func (t TxView[T]) Query(index string, q Query) iter.Seq2[Document[T], error] {
	return t.v.queried(index, t.tx.Query(index, q))
}

// QueryPage is like [View.QueryPage], with the semantics of [Tx.QueryPage].
func (t TxView[T]) QueryPage(index string, q Query) (Page[Document[T]], error) {
	raw, err := t.tx.QueryPage(index, q)
	return t.v.decodePage(index, raw, err)
}

// List is like [View.List], with the semantics of [Tx.List].
func (t TxView[T]) List(opts ...ListOption) iter.Seq2[Document[T], error] {
	return t.v.listed(t.tx.List(Prefix(t.v.prefix), t.v.listOptions(opts)...))
}

// Put replaces a document at commit. To preserve fields that T lacks, use Update.
func (t TxView[T]) Put(key string, value T, opts ...OpPutOption) error {
	return t.tx.Do(t.v.OpPut(key, value, opts...))
}

// Insert creates a document at commit, with the semantics of [Tx.Insert].
func (t TxView[T]) Insert(key string, value T, opts ...OpPutOption) error {
	return t.tx.Do(t.v.OpInsert(key, value, opts...))
}

// Require makes the commit fail unless a document exists, with the semantics of [Tx.Require].
func (t TxView[T]) Require(key string) error { return t.tx.Do(t.v.OpRequire(key)) }

// Delete deletes a document at commit.
func (t TxView[T]) Delete(key string) error { return t.tx.Delete(t.v.prefix + key) }

// Update is like [View.Update], but calls f once and leaves the commit to the Tx. Any error but that of f
// prevents the commit.
func (t TxView[T]) Update(key string, f func(value *T, exists bool) error) (T, error) {
	var none T
	doc, err := t.Get(key)
	exists := err == nil
	if !exists && !errors.Is(err, ErrNotFound) {
		return none, t.tx.abortOn(err)
	}
	var before []byte
	if exists {
		before, _ = json.Marshal(&doc.Value) // nil on failure: f may still repair the value
	}
	if err := f(&doc.Value, exists); err != nil {
		return none, err
	}
	text, err := encodeChange(doc.Item.Value, before, &doc.Value)
	if err != nil {
		return none, t.tx.abortOn(t.v.fails("encode", t.v.prefix+key, err))
	}
	op := OpPut(t.v.prefix+key, text)
	op.params = t.tx.rewriteParams(op.key)
	if err := t.tx.Do(op); err != nil {
		return none, err
	}
	return doc.Value, nil
}

// encodeChange returns the stored document with the changes that led to value. before is the earlier
// value as marshalDocument encodes it. If it is nil, the document is replaced.
func encodeChange[T any](stored, before []byte, value *T) ([]byte, error) {
	after, err := marshalDocument(value)
	if err != nil {
		return nil, err
	}
	byPointer := func(v *T) ([]byte, error) { return json.Marshal(v) }
	byValue := func(v *T) ([]byte, error) { return json.Marshal(*v) }
	merged, err := mergeChange(stored, before, after, byPointer)
	if err != nil {
		return nil, err
	}
	return losslessEncoding(value, merged, func(plain []byte) ([]byte, error) {
		return mergeChange(stored, reencode(stored, byValue), plain, byValue)
	})
}

// mergeChange applies the change from before to after, which are results of marshal, to the stored document. If
// the minimal merge would not decode to the same value as after, it adds the missing members too, or finally
// replaces the whole document. That can be necessary when a custom decoder requires a missing member or prefers
// a preserved one.
func mergeChange[T any](stored, before, after []byte, marshal func(*T) ([]byte, error)) ([]byte, error) {
	if before == nil || bytes.Equal(stored, before) {
		return after, nil
	}
	want := reencode(after, marshal)
	for _, mode := range []jsonmerge.Mode{jsonmerge.Sparse, jsonmerge.Complete} {
		merged, err := mode.Merge(stored, before, after, declaresAll[T])
		if err != nil || bytes.Equal(reencode(merged, marshal), want) {
			return merged, err
		}
	}
	if !declaresAll[T](stored) {
		return nil, errors.New("a custom decoder misreads the changed document, and replacing it would lose the fields that the type lacks")
	}
	return after, nil
}

// declaresAll reports whether T declares every member of a document.
func declaresAll[T any](text []byte) bool {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return d.Decode(new(T)) == nil
}

// reencode returns a document as T represents it, or nil if T cannot.
func reencode[T any](text []byte, marshal func(*T) ([]byte, error)) []byte {
	var value T
	if json.Unmarshal(text, &value) != nil {
		return nil
	}
	text, _ = marshal(&value)
	return text
}
