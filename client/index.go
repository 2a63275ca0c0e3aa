package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// IndexSpec defines an index on the JSON documents under a key prefix. The cluster maintains it on
// every write. A document whose indexed field is missing or null has no entry, unless the field has a
// Default.
type IndexSpec struct {
	// Prefix selects the keys. It must not overlap pools/ or queues/.
	Prefix string
	// Unique makes a write fail with [ErrNotUnique] if another document has the same values, and
	// with [ErrNotIndexable] if the document is invalid or a field has the wrong type.
	Unique bool
	// Fields holds one to six fields, in sort order.
	Fields []IndexField
	// Lenient makes the index skip a document that is invalid or has a field of the wrong type or size, so that
	// no query finds it. By default a new index is strict: the write of such a document fails with
	// [ErrNotIndexable], and a build that finds one fails. Missing and null fields are always allowed. A unique
	// index cannot be lenient.
	Lenient bool
	// Strict requires an existing index to be strict. With neither Strict nor Lenient, the definition matches an
	// existing index of either kind.
	Strict bool
}

// IndexField is one field of an index.
type IndexField struct {
	// Field is a JSON Pointer through objects, such as "/email".
	Field string
	// Type defaults to IndexText, which accepts only strings. A field with numbers needs IndexDecimal.
	Type IndexType
	// FoldASCII makes a text field ignore the case of A to Z.
	FoldASCII bool
	// Default, unless nil, is indexed for a missing or null field, also for uniqueness. It is a value as in a
	// [Query], and is returned as a string, json.Number or bool. Documents are not changed. If the default is
	// not the zero value of the field's Go type, declare the field as a pointer in a [View]'s type; otherwise
	// Update cannot store the zero value.
	Default any
	// Each makes an entry for every distinct element of an array of up to 64 values. One field of an
	// index can have it, and queries must fix that field with Equal.
	Each bool
}

// IndexType determines which values a field accepts and how they sort.
type IndexType string

const (
	// IndexText accepts strings, sorted bytewise.
	IndexText IndexType = "text"
	// IndexDecimal accepts numbers and numeric strings, sorted by exact value.
	IndexDecimal IndexType = "decimal"
	// IndexBoolean accepts false and true.
	IndexBoolean IndexType = "boolean"
	// IndexTime accepts RFC 3339 strings, sorted by instant.
	IndexTime IndexType = "time"
)

// IndexState is the build state of an index.
type IndexState string

const (
	// IndexBuilding means that existing documents are being indexed.
	IndexBuilding IndexState = "building"
	// IndexReady means that the index can be queried.
	IndexReady IndexState = "ready"
	// IndexFailed means that the build has failed. Correct what [Client.IndexReport] lists, and create
	// the index again.
	IndexFailed IndexState = "failed"
)

// IndexInfo describes an index at the time it was read.
type IndexInfo struct {
	Name string
	IndexSpec
	State IndexState
	// Failure is the reason why the build failed, or empty.
	Failure string
	// Documents counts the keys that have entries, and Skipped those that are invalid, oversized or have
	// a field of the wrong type. Bytes is the index's share of the quota.
	Entries, Documents, Skipped, Bytes uint64
	// Total counts the keys under the prefix, and Scanned those that a running build has reached.
	Scanned, Total uint64
}

// CreateIndex is [Client.DeclareIndex] followed by [Client.AwaitIndex]. It is idempotent, so it
// can run at every deployment.
func (c *Client) CreateIndex(ctx context.Context, name string, spec IndexSpec) (IndexInfo, error) {
	if err := c.DeclareIndex(ctx, name, spec); err != nil {
		return IndexInfo{}, err
	}
	return c.AwaitIndex(ctx, name, nil)
}

// DeclareIndex creates an index, which the cluster builds in the background. It succeeds if an identical index
// exists. It replaces an index whose build has failed, even with another definition.
//
// It returns [ErrIndexConflict] if any other index of that name has another definition, or if there are too many
// indexes. On a secured cluster, a new index requires a [RuleOfIndexes].
func (c *Client) DeclareIndex(ctx context.Context, name string, spec IndexSpec) error {
	r, e := indexRequest("create", http.MethodPut, name)
	if e != nil {
		return e
	}
	if spec.Lenient && (spec.Strict || spec.Unique) {
		return refusal(r.op, trivetpb.Code_BAD_REQUEST, "Lenient cannot be combined with Strict or Unique")
	}
	doc := apijson.IndexSpec{Unique: spec.Unique}
	if spec.Strict || spec.Lenient {
		doc.Strict = &spec.Strict
	}
	doc.Prefix, doc.Prefix64 = apijson.Split(spec.Prefix)
	for _, f := range spec.Fields {
		if e := checkField(r.op, f.Field); e != nil {
			return e
		}
		field := apijson.NewIndexField(f.Field, string(cmp.Or(f.Type, IndexText)), f.FoldASCII, nil, f.Each)
		if f.Default != nil {
			var err error
			if field.Default, err = json.Marshal(f.Default); err != nil {
				return refusal(r.op, trivetpb.Code_BAD_REQUEST, "cannot encode the default of field %s: %v", quoteShort(f.Field), err)
			}
		}
		doc.Fields = append(doc.Fields, field)
	}
	r.write, r.idempotent = true, true
	r.setJSON(doc)
	expectJSON(r, "state", isIndex)
	return c.do(ctx, r)
}

// maxIndexPause is the longest time between two checks of a build.
const maxIndexPause = 250 * time.Millisecond

// AwaitIndex waits until an index is ready or ctx is done. It returns [ErrIndexFailed] with the
// reason if the build fails. If progress is not nil, it is called several times per second while the
// index is building.
func (c *Client) AwaitIndex(ctx context.Context, name string, progress func(IndexInfo)) (IndexInfo, error) {
	op := "build index " + quoteShort(name)
	ctx, detach, err := c.attach(ctx)
	if err != nil {
		return IndexInfo{}, (&request{op: op}).contextError(err, &attemptLog{})
	}
	defer detach()
	for pause := minRetryPause; ; pause = min(2*pause, maxIndexPause) {
		info, err := c.Index(ctx, name)
		switch {
		case err != nil:
			return info, err
		case info.State == IndexReady:
			return info, nil
		case info.State == IndexFailed:
			return info, &Error{op: op, Code: codeIndexFailed, Detail: info.Failure, Outcome: NotApplied}
		case progress != nil:
			progress(info)
		}
		if !sleep(ctx, pause) {
			return info, (&request{op: op}).contextError(context.Cause(ctx), &attemptLog{})
		}
	}
}

// Index describes an index, or returns [ErrIndexNotFound].
func (c *Client) Index(ctx context.Context, name string, opts ...Freshness) (IndexInfo, error) {
	r, e := indexRequest("describe", http.MethodGet, name)
	p := freshnessParams(opts)
	if e = firstOf(e, p.addFreshness(r.op, c.Revision(), &r.query)); e != nil {
		return IndexInfo{}, e
	}
	doc := expectJSON(r, "state", isIndex)
	if err := c.do(ctx, r); err != nil {
		return IndexInfo{}, notFoundAs(codeIndexNotFound, err)
	}
	doc.Name = name
	return indexInfoOf(*doc), nil
}

// Indexes describes the indexes that the token may read, sorted by name.
func (c *Client) Indexes(ctx context.Context, opts ...Freshness) ([]IndexInfo, error) {
	r := &request{op: "list indexes", method: http.MethodGet, path: indexesPath}
	p := freshnessParams(opts)
	if e := p.addFreshness(r.op, c.Revision(), &r.query); e != nil {
		return nil, e
	}
	doc := expectJSON(r, "indexes", func(j *apijson.Indexes) bool { return j.Indexes != nil })
	if err := c.do(ctx, r); err != nil {
		return nil, err
	}
	return apijson.Map(doc.Indexes.Slice(), indexInfoOf), nil
}

// DropIndex deletes an index, but no documents, and reports whether it existed. On a secured cluster
// it requires a [RuleOfIndexes].
func (c *Client) DropIndex(ctx context.Context, name string) (dropped bool, err error) {
	r, e := indexRequest("drop", http.MethodDelete, name)
	// The idempotency key keeps a delayed retry from dropping a newer index of the same name.
	if e = firstOf(e, r.identify([]IdempotencyOption{WithIdempotencyKey(randomKey())})); e != nil {
		return false, e
	}
	r.write = true
	doc := expectJSON(r, "deleted", func(j *struct{ Deleted *bool }) bool { return j.Deleted != nil })
	err = c.do(ctx, r)
	return apijson.Value(doc.Deleted), err
}

// indexRequest returns a request for the named index. If the name is empty, it also returns an error; the
// request is never nil.
func indexRequest(verb, method, name string) (*request, *Error) {
	r := &request{op: verb + " index " + quoteShort(name), method: method, path: indexesPath + "/" + escaped(name)}
	if name == "" {
		return r, refusal(r.op, trivetpb.Code_BAD_REQUEST, "the index name is empty")
	}
	return r, nil
}

func isIndex(j *apijson.Index) bool { return j.State != "" }

func indexInfoOf(j apijson.Index) IndexInfo {
	strict := apijson.Value(j.Strict)
	info := IndexInfo{
		Name: j.Name, Prefix: apijson.Join(j.Prefix, j.Prefix64), Unique: j.Unique, Strict: strict, Lenient: !strict && !j.Unique,
		State: IndexState(j.State), Failure: apijson.Value(j.Error), Scanned: apijson.Value(j.Scanned),
		Entries: j.Entries, Documents: j.Documents, Skipped: j.Skipped, Bytes: j.Bytes, Total: j.Total,
	}
	for _, f := range j.Fields {
		field := IndexField{Field: apijson.Value(f.Field), Type: IndexType(f.Type), FoldASCII: apijson.Value(f.Fold) == "ascii", Each: f.Each}
		d := json.NewDecoder(bytes.NewReader(f.Default))
		d.UseNumber()
		_ = d.Decode(&field.Default) // fails only if there is no default
		info.Fields = append(info.Fields, field)
	}
	return info
}
