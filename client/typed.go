package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"trivet/internal/trivetpb"
)

// View provides typed access to the JSON documents under a key prefix. Create one with [JSON]. It
// holds no resources and is safe for concurrent use.
//
// Keys are relative to the prefix: in a view of "users/", the key "7" refers to "users/7". Errors
// report the full key.
type View[T any] struct {
	c      *Client
	prefix string
	strict bool
}

// ViewOption is an option for [JSON]. See DisallowUnknownFields.
type ViewOption func(*viewOptions)

type viewOptions struct{ strict bool }

// DisallowUnknownFields makes reads fail with [ErrDocument] if a document has fields that T lacks.
// By default reads ignore them and Update preserves them, so an older version of a service can work
// with newer documents.
func DisallowUnknownFields() ViewOption { return func(o *viewOptions) { o.strict = true } }

// JSON returns a typed view of a prefix that uses encoding/json. Marshalers with pointer receivers are used,
// unless they would lose data that marshaling by value preserves.
func JSON[T any](c *Client, prefix string, opts ...ViewOption) View[T] {
	var o viewOptions
	for _, opt := range opts {
		opt(&o)
	}
	return View[T]{c: c, prefix: prefix, strict: o.strict}
}

// Document is a decoded value together with its item.
type Document[T any] struct {
	// Key is the key without the view's prefix.
	Key   string
	Value T
	// Item is the underlying item, with the full key and the raw JSON.
	Item Item
}

// Get returns the document for a key. It returns [ErrDocument] if the value cannot be decoded, and
// otherwise fails like [Client.Get].
func (v View[T]) Get(ctx context.Context, key string, opts ...GetOption) (Document[T], error) {
	it, err := v.c.Get(ctx, v.prefix+key, opts...)
	if err != nil {
		return Document[T]{Key: key}, err
	}
	return v.document(it)
}

// GetMany returns the documents for the keys that exist, by key. It ignores duplicates, and reads up to 512
// keys per request, each request at one revision. It returns [ErrTooLarge] if the documents of one request
// exceed 8 MiB, and otherwise fails like Get.
func (v View[T]) GetMany(ctx context.Context, keys []string, opts ...Freshness) (map[string]Document[T], error) {
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	docs := make(map[string]Document[T], len(keys))
	for chunk := range slices.Chunk(keys, maxUpdateKeys) {
		txn := v.c.Txn()
		for _, key := range chunk {
			txn.Then(OpGet(v.prefix + key))
		}
		res, err := txn.commit(ctx, paramsOf(opts, Freshness.toTxn))
		if err != nil {
			return nil, err
		}
		for i, r := range res.Results {
			if !r.Get.Found {
				continue
			}
			if docs[chunk[i]], err = v.document(r.Get.Item); err != nil {
				return nil, err
			}
		}
	}
	return docs, nil
}

// Decode returns the document of an item, such as one from a transaction's results. It returns
// [ErrNotFound] for the item of a get that found nothing, and [ErrDocument] if the key is outside the view or
// the value cannot be decoded.
func (v View[T]) Decode(item Item) (Document[T], error) {
	switch {
	case item.ModRevision == 0 && item.Value == nil:
		return Document[T]{}, refusal("decode", trivetpb.Code_KEY_NOT_FOUND, "the key does not exist")
	case !strings.HasPrefix(item.Key, v.prefix):
		return Document[T]{}, v.fails("decode", item.Key, fmt.Errorf("the key does not have the view's prefix %s", quoteShort(v.prefix)))
	}
	return v.document(item)
}

// Put stores a document. It returns [ErrDocument] without writing if the value cannot be encoded,
// and otherwise fails like [Client.Put].
func (v View[T]) Put(ctx context.Context, key string, value T, opts ...PutOption) (PutResult, error) {
	text, e := v.encode(key, value)
	if e != nil {
		return PutResult{}, e
	}
	return v.c.Put(ctx, v.prefix+key, text, opts...)
}

// Delete deletes a document, as Client.Delete does.
func (v View[T]) Delete(ctx context.Context, key string, opts ...DeleteOption) (DeleteResult, error) {
	return v.c.Delete(ctx, v.prefix+key, opts...)
}

// Touch restarts a document's TTL and returns the document. It fails like [Client.Touch] and Get.
func (v View[T]) Touch(ctx context.Context, key string, opts ...WriteOption) (Document[T], error) {
	res, err := v.c.Touch(ctx, v.prefix+key, opts...)
	if err != nil {
		return Document[T]{Key: key}, err
	}
	return v.document(res.Item)
}

// Update atomically modifies a document and returns the stored result. It calls f with the current
// value, or with the zero T if the document does not exist. The document keeps its lease and
// remaining TTL, and stays evictable if it was. An error from f aborts the update. See [Client.Update] for the requirements on f
// and for other errors.
//
// Only what f changes is rewritten, so fields that T lacks and numbers that T would round are
// preserved. An array element is recognized by its field "id", or else by its unchanged value. If f
// edits or replaces an element that has such fields but no unique ID, Update fails with [ErrDocument].
// A field that the document lacks stays missing while it has its zero value; to store that value, use
// [View.Patch].
func (v View[T]) Update(ctx context.Context, key string, f func(value *T, exists bool) error, opts ...WriteOption) (T, error) {
	var value T
	_, err := v.c.Update(ctx, func(tx *Tx) (err error) {
		value, err = v.In(tx).Update(key, f)
		return err
	}, opts...)
	if err != nil {
		return *new(T), err
	}
	return value, nil
}

// OpPut returns an operation that stores a document. If the value cannot be encoded, the
// transaction fails with [ErrDocument].
func (v View[T]) OpPut(key string, value T, opts ...OpPutOption) Op {
	text, e := v.encode(key, value)
	if e != nil {
		return Op{invalid: e}
	}
	return OpPut(v.prefix+key, text, opts...)
}

// OpInsert is like [View.OpPut], with the semantics of [OpInsert].
func (v View[T]) OpInsert(key string, value T, opts ...OpPutOption) Op {
	text, e := v.encode(key, value)
	if e != nil {
		return Op{invalid: e}
	}
	return OpInsert(v.prefix+key, text, opts...)
}

// OpRequire is [OpRequire] for a document of the view.
func (v View[T]) OpRequire(key string) Op { return OpRequire(v.prefix + key) }

// List returns an iterator over the documents in key order, like [Client.List]. For a value that
// cannot be decoded, it yields the key with [ErrDocument] and continues. Any other error ends the
// iteration. The key of [After] is relative to the prefix.
func (v View[T]) List(ctx context.Context, opts ...ListOption) iter.Seq2[Document[T], error] {
	return v.listed(v.c.List(ctx, Prefix(v.prefix), v.listOptions(opts)...))
}

// listOptions makes the key of After absolute.
func (v View[T]) listOptions(opts []ListOption) []ListOption {
	if after := paramsOf(opts, ListOption.toList).afterKey; after != "" {
		return append(slices.Clip(opts), After(v.prefix+after))
	}
	return opts
}

// listed decodes the items of a list.
func (v View[T]) listed(items iter.Seq2[Item, error]) iter.Seq2[Document[T], error] {
	return func(yield func(Document[T], error) bool) {
		for it, err := range items {
			if err != nil {
				yield(Document[T]{}, err)
				return
			}
			if !yield(v.document(it)) {
				return
			}
		}
	}
}

// DocumentEvent describes a change to a document.
type DocumentEvent[T any] struct {
	Document[T]
	// Deleted reports whether the document was deleted, in which case Value is the zero T.
	Deleted bool
	// Reset means that the watch is resynchronizing because its history was compacted or its initial listing
	// was interrupted. Discard all documents; the current ones follow. No other field is set.
	Reset bool
	// Synced means that all existing documents have been yielded and only changes follow. The only
	// other field set is Revision.
	Synced bool
	// Revision is the revision at which the document was written or deleted. With Synced, it is the revision up
	// to which the watch is complete.
	Revision uint64
}

// Watch yields the existing documents and then each change in order, like [Client.Watch] with
// Initial and WithResync. For a value that cannot be decoded, it yields the key with [ErrDocument]
// and continues. Any other error ends the iteration.
func (v View[T]) Watch(ctx context.Context) iter.Seq2[DocumentEvent[T], error] {
	return func(yield func(DocumentEvent[T], error) bool) {
		for f, err := range v.c.Watch(ctx, Prefix(v.prefix), Initial(), WithResync()) {
			if err != nil {
				yield(DocumentEvent[T]{}, err)
				return
			}
			more := true
			switch f.Kind {
			case FrameReset:
				more = yield(DocumentEvent[T]{Reset: true}, nil)
			case FrameSynced:
				more = yield(DocumentEvent[T]{Synced: true, Revision: f.Revision}, nil)
			}
			for i := 0; more && i < len(f.Items); i++ {
				doc, err := v.document(f.Items[i])
				more = yield(DocumentEvent[T]{Document: doc, Revision: f.Items[i].ModRevision}, err)
			}
			for i := 0; more && i < len(f.Events); i++ {
				e := DocumentEvent[T]{Revision: f.Revision}
				var err error
				if it := f.Events[i].Item; f.Events[i].Type == EventDelete {
					e.Deleted = true
					e.Document = Document[T]{Key: strings.TrimPrefix(it.Key, v.prefix), Item: it}
				} else {
					e.Document, err = v.document(it)
				}
				more = yield(e, err)
			}
			if !more {
				return
			}
		}
	}
}

// document decodes an item. If that fails, the document still has the item and its key.
func (v View[T]) document(it Item) (Document[T], error) {
	doc := Document[T]{Key: strings.TrimPrefix(it.Key, v.prefix), Item: it}
	d := json.NewDecoder(bytes.NewReader(it.Value))
	if v.strict {
		d.DisallowUnknownFields()
	}
	var value T
	err := d.Decode(&value)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if err == nil {
		if _, more := d.Token(); more != io.EOF {
			err = fmt.Errorf("unexpected data after the document at byte %d", d.InputOffset())
		}
	}
	if err != nil {
		return doc, v.fails("decode", it.Key, err)
	}
	doc.Value = value
	return doc, nil
}

func (v View[T]) encode(key string, value T) ([]byte, *Error) {
	text, err := marshalDocument(&value)
	if err == nil {
		text, err = losslessEncoding(&value, text, func(plain []byte) ([]byte, error) { return plain, nil })
	}
	if err != nil {
		return nil, v.fails("encode", v.prefix+key, err)
	}
	return text, nil
}

// fails returns an ErrDocument error for the key.
func (v View[T]) fails(what, key string, err error) *Error {
	return &Error{
		op: what + " " + quoteShort(key), Code: codeDocument, Outcome: NotApplied, causes: []error{err},
		Detail: fmt.Sprintf("cannot %s JSON as %T: %v", what, *new(T), err),
	}
}
