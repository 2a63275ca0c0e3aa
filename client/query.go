package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"trivet/client/internal/h1"
	"trivet/internal/protoout"
	"trivet/internal/trivetpb"
)

const (
	// defaultQueryItems is the size of a page without a Limit.
	defaultQueryItems = 1_000
	// pageBytes is the size in bytes at which a page ends early.
	pageBytes = 4 << 20
)

// Query selects documents by an index. Results are sorted by the indexed fields, then by key. The
// zero value selects all entries.
//
// Values are encoded by encoding/json and must suit their field's type: a string, a number or
// json.Number, a bool, or a time.Time.
//
// Prefer Where, which names its fields, to Equal, In, Start, End, StartAfter, EndAt and Prefix, which refer to the
// index's fields by position. The two forms cannot be combined.
type Query struct {
	// Where holds the conditions that the results must meet. Some narrow the part of the index that is read: "==" on the
	// leading fields ("contains" on a field with Each), then one "in", then bounds or "prefix" on the next field. Any
	// other condition is a filter, which the member tests on each document of that part. Filters do not affect the
	// order, and cannot be used with Offset or in a Tx.
	Where Conditions
	// Equal holds the required values of the index's leading fields. If a field of the index has Each set,
	// Equal must include a value for that field.
	Equal []any
	// In lists up to 1,000 accepted values for the first field after those in Equal. That field then does not
	// affect the order. Set it with [AnyOf].
	In Values
	// Start (inclusive) and End (exclusive) bound the first field after those in Equal and In. Nil or a nil
	// pointer means no bound. For a time, a date such as "2030-01-31" means midnight in UTC.
	Start, End any
	// Reverse returns the results in descending order.
	Reverse bool
	// Limit is the maximum number of results. If it is 0, an iterator yields all of them, and a page
	// has up to 1,000.
	Limit int
	// After continues after an earlier page of the same query. It is that page's Next, and never expires.
	After string
	// Offset skips results, in logarithmic time. With In, it takes linear time and is limited to 10,000.
	// It cannot be combined with After. A page ends at 4 MiB, so it can have fewer results than Limit.
	Offset int
	// Count requests Page.Count, which takes logarithmic time. With a filter, it reads every document that the other
	// conditions select.
	Count bool
	// StartAfter (exclusive) can replace Start, and EndAt (inclusive) can replace End.
	StartAfter, EndAt any
	// Prefix, unless empty, selects the documents whose first field after those in Equal and In begins with it.
	// That field must be a text field.
	Prefix string
}

// Values is the list of Query.In. The zero value means no restriction. It is not a slice, because a list that
// happens to be nil must not select every document.
type Values struct{ list []any }

// AnyOf returns the Values that accept each of values. An empty or nil slice matches nothing.
func AnyOf[T any](values []T) Values {
	list := make([]any, len(values))
	for i, value := range values {
		list[i] = value
	}
	return Values{list}
}

// Page is one page of the results of a query.
type Page[T any] struct {
	Items []T
	// Next is the value of Query.After for the next page, or empty on the last one.
	Next string
	// Revision is the revision that the page reflects. A page with a filter may take several requests, and then has
	// the revision of the first.
	Revision uint64
	// Count is the number of all matches, regardless of After, Offset and Limit, if Query.Count is set.
	Count uint64
}

// QueryPage returns one page of a query, which ends early after 4 MiB. Only the last page can be empty. It returns
// [ErrIndexNotFound] if the index does not exist, and [ErrIndexNotReady] if it is building or has failed.
func (c *Client) QueryPage(ctx context.Context, index string, q Query, opts ...Freshness) (Page[Item], error) {
	p := freshnessParams(opts)
	return fullPage(q, func(q Query) (Page[Item], error) { return c.queryPage(ctx, index, q, &p) })
}

// fullPage joins the pages that fetch reads until they make up the page that q asks for. A member ends a page after it
// has examined 4 MiB, however few of those documents have passed the filters.
func fullPage(q Query, fetch func(Query) (Page[Item], error)) (Page[Item], error) {
	page, err := fetch(q)
	if q.Where.empty() {
		return page, err
	}
	if q.Count && q.After == "" && page.Count <= uint64(len(page.Items)) {
		page.Next = "" // the count has shown that the rest of the index has no match
	}
	want, size := min(cmp.Or(q.Limit, defaultQueryItems), pageItems), 0
	for part := page; err == nil; {
		for _, it := range part.Items {
			size += len(it.Key) + len(it.Value)
		}
		if page.Next == "" || len(page.Items) >= want || size >= pageBytes {
			return page, nil
		}
		part, err = fetch(q.continued(page.Next, want-len(page.Items)))
		page.Items, page.Next = append(page.Items, part.Items...), part.Next
	}
	return Page[Item]{}, err
}

// continued returns the query for the page after the one that ended at next.
func (q Query) continued(next string, limit int) Query {
	q.After, q.Limit, q.Offset, q.Count = next, limit, 0, false
	return q
}

// stalls reports whether a page of the query makes no progress, so that the client would ask for ever.
func (q Query) stalls(page *listPage) bool {
	return page.more && page.n == 0 && (q.Where.empty() || page.next == q.After)
}

// queryPage reads a page with one request.
func (c *Client) queryPage(ctx context.Context, index string, q Query, p *params) (Page[Item], error) {
	r, e := indexRequest("query", http.MethodPost, index)
	if e != nil {
		return Page[Item]{}, e
	}
	if q.Limit < 0 || q.Offset < 0 {
		return Page[Item]{}, refusal(r.op, trivetpb.Code_BAD_REQUEST, "Limit and Offset must not be negative")
	}
	if e := q.Where.check(r.op); e != nil {
		return Page[Item]{}, e
	}
	var err error
	if r.body, err = q.encode(p.onCheck != nil); err != nil {
		return Page[Item]{}, refusal(r.op, trivetpb.Code_BAD_REQUEST, "cannot encode the query: %v", err)
	}
	var found *listPage
	if q.Count && !q.Where.empty() {
		r.allowScan() // only the member knows whether a condition is a filter, and it refuses to scan in a batch
	} else {
		found, err = c.queryBatched(ctx, index, r.body, p)
	}
	if err == nil && (found == nil || q.stalls(found)) {
		found, err = c.queryUnbatched(ctx, r, q, p)
	}
	if err != nil {
		return Page[Item]{}, notFoundAs(codeIndexNotFound, err)
	}
	if err := p.noteCheck(found); err != nil {
		return Page[Item]{}, err
	}
	page := Page[Item]{Items: make([]Item, 0, found.n), Next: found.next, Revision: found.revision, Count: found.count}
	found.each(func(it Item) bool {
		page.Items = append(page.Items, it)
		return true
	})
	return page, nil
}

// queryBatched sends a query with those of other callers. It returns no page and no error if the query must be sent
// alone, because its result was too large.
func (c *Client) queryBatched(ctx context.Context, index string, body []byte, p *params) (*listPage, error) {
	a := c.newCall(queryCall, false)
	a.key = index
	fresh, e := p.freshness(a.name, c.Revision())
	if e != nil {
		return nil, e
	}
	fresh.lists, fresh.queries = true, true
	a.wire = protoout.Message(a.wire[:0], batchOpQuery, &trivetpb.Query{Index: index, Json: body})
	if e := c.readBatcher(fresh).do(ctx, a); e != nil {
		if errors.Is(e, h1.ErrTooLarge) {
			return nil, nil
		}
		return nil, e
	}
	page := a.page
	a.free()
	return page, nil
}

func (c *Client) queryUnbatched(ctx context.Context, r *request, q Query, p *params) (page *listPage, _ error) {
	if e := p.addFreshness(r.op, c.Revision(), &r.query); e != nil {
		return nil, e
	}
	r.path, r.contentType, r.reusesBody = r.path+"/query", jsonType, true
	r.addHeader("Accept", protobufType)
	r.decode = func(a *response) (err error) {
		if page, err = pageOf(a, false); err != nil {
			return err
		} else if q.stalls(page) {
			return errors.New("empty page before the end of the results")
		}
		r.examined = page.examined
		return nil
	}
	err := c.do(ctx, r)
	return page, err
}

// encode returns the query as JSON.
func (q Query) encode(check bool) ([]byte, error) {
	if !utf8.ValidString(q.Prefix) {
		return nil, errors.New("the prefix is not valid UTF-8")
	}
	var bounds [4]json.RawMessage
	for i, bound := range [...]any{q.Start, q.End, q.StartAfter, q.EndAt} {
		text, err := json.Marshal(bound)
		if err != nil {
			return nil, err
		}
		if string(text) != "null" {
			bounds[i] = text
		}
	}
	return json.Marshal(struct {
		Equal      []any            `json:"equal,omitempty"`
		Start      json.RawMessage  `json:"start,omitempty"`
		End        json.RawMessage  `json:"end,omitempty"`
		StartAfter json.RawMessage  `json:"start_after,omitempty"`
		EndAt      json.RawMessage  `json:"end_at,omitempty"`
		Prefix     string           `json:"prefix,omitempty"`
		Reverse    bool             `json:"reverse,omitempty"`
		Limit      int              `json:"limit,omitempty"`
		After      string           `json:"after,omitempty"`
		In         []any            `json:"in,omitzero"`
		Offset     int              `json:"offset,omitempty"`
		Count      bool             `json:"count,omitempty"`
		Check      bool             `json:"check,omitempty"`
		Where      []fieldCondition `json:"where,omitempty"`
		Times      []int            `json:"times,omitempty"`
	}{
		q.Equal, bounds[0], bounds[1], bounds[2], bounds[3], q.Prefix, q.Reverse, min(q.Limit, pageItems), q.After, q.In.list,
		q.Offset, q.Count, check, q.Where.list, q.times(),
	})
}

// times returns the positions of the index's fields for which the query has a time. In JSON a time is a string, which
// the member would otherwise compare with a text field.
func (q Query) times() (positions []int) {
	for i, value := range q.Equal {
		if isTime(value) {
			positions = append(positions, i)
		}
	}
	next := len(q.Equal)
	if q.In.list != nil {
		if slices.ContainsFunc(q.In.list, isTime) {
			positions = append(positions, next)
		}
		next++
	}
	if slices.ContainsFunc([]any{q.Start, q.End, q.StartAfter, q.EndAt}, isTime) {
		positions = append(positions, next)
	}
	return positions
}

// Query returns an iterator over the results of a query. Pages are fetched on demand, and each reads the
// current state, so a document that is modified meanwhile may be repeated or missed. On failure, the iterator
// yields the error from [Client.QueryPage] and stops.
func (c *Client) Query(ctx context.Context, index string, q Query, opts ...Freshness) iter.Seq2[Item, error] {
	p := freshnessParams(opts)
	return queryItems(q, func(q Query) (Page[Item], error) { return c.queryPage(ctx, index, q, &p) })
}

// queryItems yields the items of a query's pages, which fetch reads.
func queryItems(q Query, fetch func(Query) (Page[Item], error)) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		for q := q; ; {
			page, err := fetch(q)
			if err != nil {
				yield(Item{}, err)
				return
			}
			for _, it := range page.Items {
				if !yield(it, nil) {
					return
				}
			}
			if page.Next == "" || q.Limit > 0 && len(page.Items) >= q.Limit {
				return
			}
			q = q.continued(page.Next, max(q.Limit-len(page.Items), 0))
		}
	}
}

// Query is [Client.Query] with decoded documents. The index must lie within the view's prefix. For a
// value that cannot be decoded, it yields the key with [ErrDocument] and continues.
func (v View[T]) Query(ctx context.Context, index string, q Query, opts ...Freshness) iter.Seq2[Document[T], error] {
	return v.queried(index, v.c.Query(ctx, index, q, opts...))
}

// queried decodes the results of a query.
func (v View[T]) queried(index string, items iter.Seq2[Item, error]) iter.Seq2[Document[T], error] {
	return func(yield func(Document[T], error) bool) {
		for it, err := range items {
			if err == nil {
				err = v.checkWithin(index, it.Key)
			}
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

// QueryPage is [Client.QueryPage] with decoded documents. It fails with [ErrDocument] if any value
// cannot be decoded.
func (v View[T]) QueryPage(ctx context.Context, index string, q Query, opts ...Freshness) (Page[Document[T]], error) {
	raw, err := v.c.QueryPage(ctx, index, q, opts...)
	return v.decodePage(index, raw, err)
}

// decodePage decodes the result of QueryPage.
func (v View[T]) decodePage(index string, raw Page[Item], err error) (Page[Document[T]], error) {
	docs := make([]Document[T], len(raw.Items))
	for i := 0; i < len(docs) && err == nil; i++ {
		if err = v.checkWithin(index, raw.Items[i].Key); err == nil {
			docs[i], err = v.document(raw.Items[i])
		}
	}
	if err != nil {
		return Page[Document[T]]{}, err
	}
	return Page[Document[T]]{docs, raw.Next, raw.Revision, raw.Count}, nil
}

func (v View[T]) checkWithin(index, key string) error {
	if strings.HasPrefix(key, v.prefix) {
		return nil
	}
	return refusal("query index "+quoteShort(index), trivetpb.Code_BAD_REQUEST, "the index returned %s, which is outside the view's prefix %s", quoteShort(key), quoteShort(v.prefix))
}
