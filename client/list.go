package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strconv"

	"trivet/client/internal/h1"
	"trivet/internal/trivetpb"
)

// A list is fetched in parts. The first is small, because most lists are short or abandoned early. Unless the
// list is reversed or uses AtRevision or Where, that part is batched with other callers' lists (batcher.go). The rest
// is read in maximum-size pages, by default at the first part's revision. The server ends a page after 4 MiB.
const (
	firstPartItems = 1_000
	// partBytes is the size in bytes at which a member truncates the first part, as a header value.
	partBytes = "262144"
	pageItems = 10_000
)

// List returns an iterator over the items of a range in key order. Pages are fetched on demand. Unless [After]
// is used, all are read at the revision of the first, so concurrent writes are not visible. Iterating again
// starts a new list.
//
// With [Where], the member reads every document in the range and returns those that match.
//
// The caller owns the items. Items may share memory, so retaining one can keep up to 32 KiB alive.
//
// On failure, the iterator yields a zero Item with the error and stops. This can happen after some items, for
// example with [ErrCompacted] if the revision is compacted during the iteration. Use [After] for a list that
// may outlast the history, or to resume one.
//
//	for item, err := range c.List(ctx, client.Prefix("carts/")) {
//		if err != nil {
//			return err
//		}
//		…
//	}
func (c *Client) List(ctx context.Context, keys KeyRange, opts ...ListOption) iter.Seq2[Item, error] {
	p := paramsOf(opts, ListOption.toList)
	return func(yield func(Item, error) bool) {
		if err := c.list(ctx, keys, p, func(it Item) bool { return yield(it, nil) }); err != nil {
			yield(Item{}, err)
		}
	}
}

// list calls visit with each item until visit returns false.
func (c *Client) list(ctx context.Context, keys KeyRange, p *params, visit func(Item) bool) error {
	if e := keys.check("list", false); e != nil {
		e.op = "list " + keys.String()
		return e
	}
	if e := firstOf(p.checkLimit("list"), p.where.check("list")); e != nil {
		e.op = "list " + keys.String()
		return e
	}
	l := &listing{c: c, keys: keys, params: p, left: p.limit}
	if p.afterKey != "" {
		l.skip(p.afterKey)
	}
	var page *listPage
	var err error
	if !p.reverse && !p.hasRevision && p.onCheck == nil && p.where.empty() {
		page, err = l.firstPart(ctx)
	}
	for err == nil {
		if page == nil {
			if page, err = l.page(ctx); err != nil {
				break
			}
		}
		if p.revisionTo != nil && !l.continued {
			*p.revisionTo = page.revision
		}
		if !page.each(visit) {
			return nil
		}
		l.left -= page.n
		if !page.more || (p.hasLimit && l.left == 0) {
			return nil
		}
		l.continueAfter(page)
		page = nil
	}
	return err
}

// listing is a list in progress.
type listing struct {
	c    *Client
	keys KeyRange
	*params
	left int // items remaining under the limit
	// continued is set after the first page.
	continued bool
	// cursor continues the list if the previous page had one. The first part has none, so after and revision
	// hold its last key and its revision instead. With After, none of the three is used; skip narrows keys
	// instead.
	cursor   string
	after    string
	revision uint64
	// lastExamined is that of the previous page.
	lastExamined string
}

// continueAfter makes the next page begin after this one.
func (l *listing) continueAfter(p *listPage) {
	l.continued, l.lastExamined = true, p.lastExamined
	if l.hasAfter {
		l.skip(cmp.Or(p.lastExamined, p.last))
	} else if l.cursor = p.next; l.cursor == "" {
		l.after, l.revision = p.last, p.revision
	}
}

// skip narrows the range to the keys that follow key in the list's order.
func (l *listing) skip(key string) {
	start, end := l.keys.bounds()
	switch {
	case !l.reverse:
		start = max(start, key+"\x00")
	case end == "" || key < end:
		end = key
	}
	if end == "" {
		l.keys = From(start)
	} else {
		l.keys = Between(min(start, end), end)
	}
}

// want returns the number of items to request: most, or fewer if the list's limit is near.
func (l *listing) want(most int) int {
	if l.hasLimit {
		return min(most, l.left)
	}
	return most
}

// firstPart fetches the first part in a batch. It returns nil if the list must be sent unbatched, for example
// because the result was too large.
func (l *listing) firstPart(ctx context.Context) (*listPage, error) {
	a := l.c.newCall(listCall, false)
	a.keys, a.keysOnly = l.keys, l.keysOnly
	fresh, e := l.freshness(a.name, l.c.Revision())
	if e != nil {
		return nil, e
	}
	fresh.lists = true
	want := l.want(firstPartItems)
	a.encodeOp(&trivetpb.Op{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{
		Range: l.keys.proto(), Limit: uint32(want), KeysOnly: l.keysOnly,
	}}}, nil)
	if e := l.c.readBatcher(fresh).do(ctx, a); e != nil {
		if errors.Is(e, ErrTooLarge) || errors.Is(e, h1.ErrTooLarge) {
			return nil, nil
		}
		return nil, e
	}
	page := a.page
	if page.n > want || (page.more && page.n == 0) {
		page = nil // invalid; fall back to an unbatched request
	}
	a.free()
	return page, nil
}

// page fetches the next page, or the first if there was no first part.
func (l *listing) page(ctx context.Context) (*listPage, error) {
	op := "list " + l.keys.String()
	r := &request{op: op, method: http.MethodGet, path: kvPath, header: http.Header{"Accept": {protobufType}}, reusesBody: true}
	want := l.want(pageItems)
	switch {
	case l.cursor != "":
		// The cursor includes the revision, so any member that has reached it can serve the page.
		l.keys.addTo(&r.query)
		r.query.add("cursor", l.cursor)
	case l.revision != 0:
		_, end := l.keys.bounds()
		r.query.addBytes("start", l.after+"\x00")
		if end != "" {
			r.query.addBytes("end", end)
		}
		revision := strconv.FormatUint(l.revision, 10)
		r.query.add("revision", revision)
		r.query.add("consistency", "session")
		r.query.add("min_revision", revision)
		l.keys = KeyRange{kind: rangeFrom, start: l.after + "\x00"} // the next cursor will refer to this narrowed range
		if end != "" {
			l.keys = Between(l.after+"\x00", end)
		}
		l.revision = 0
	default:
		if !l.continued {
			want = l.want(firstPartItems)
		}
		l.keys.addTo(&r.query)
		if e := l.addRead(op, l.c.Revision(), &r.query); e != nil {
			return nil, e
		}
	}
	if l.keysOnly {
		r.query.add("keys_only", "true")
	}
	if l.reverse {
		r.query.add("reverse", "true")
	}
	if l.onCheck != nil {
		r.query.add("check", "true")
	}
	l.where.addTo(&r.query)
	r.query.add("limit", strconv.Itoa(want))
	var page *listPage
	r.decode = func(a *response) (err error) {
		page, err = pageOf(a, l.keysOnly)
		switch {
		case err != nil:
			return err
		case page.n > want:
			return fmt.Errorf("page has %d items but %d were requested", page.n, want)
		case page.more && page.n == 0 && (page.lastExamined == "" || page.lastExamined == l.lastExamined):
			return errors.New("empty page before the end of the list")
		}
		r.examined = page.examined
		return nil
	}
	if err := l.c.do(ctx, r); err != nil {
		return nil, err
	}
	return page, l.noteCheck(page)
}

// noteCheck passes a page's check to the Tx that reads it, if there is one.
func (p *params) noteCheck(page *listPage) error {
	if p.onCheck == nil {
		return nil
	}
	return p.onCheck(page.check)
}

// pageOf decodes a page.
func pageOf(a *response, keysOnly bool) (*listPage, error) {
	if a.mediaType != protobufType {
		return nil, errors.New("expected a list page")
	}
	return protoPage(a.body, keysOnly)
}

// Count returns the number of keys in a range. With [Where], the member reads every document in the range at one
// revision, which only the call's timeout limits.
func (c *Client) Count(ctx context.Context, keys KeyRange, opts ...CountOption) (uint64, error) {
	op := "count " + keys.String()
	p := paramsOf(opts, CountOption.toCount)
	if !p.hasRevision && p.where.empty() {
		a := c.newCall(countCall, false)
		a.keys = keys
		fresh, e := p.freshness(a.name, c.Revision())
		if e = firstOf(keys.check(op, false), e); e != nil {
			return 0, e
		}
		a.encodeOp(&trivetpb.Op{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{Range: keys.proto(), CountOnly: true}}}, nil)
		if e := c.readBatcher(fresh).do(ctx, a); e != nil {
			return 0, e
		}
		count := a.result.GetRange().Count
		a.free()
		return count, nil
	}
	return c.countUnbatched(ctx, keys, p)
}

func (c *Client) countUnbatched(ctx context.Context, keys KeyRange, p *params) (uint64, error) {
	op := "count " + keys.String()
	r := &request{op: op, method: http.MethodGet, path: kvPath, header: http.Header{"Accept": {protobufType}}}
	if e := firstOf(keys.check(op, false), p.where.check(op), p.addRead(op, c.Revision(), &r.query)); e != nil {
		return 0, e
	}
	keys.addTo(&r.query)
	r.query.add("count_only", "true")
	if !p.where.empty() {
		p.where.addTo(&r.query)
		r.allowScan()
	}
	if p.onCheck != nil {
		r.query.add("check", "true")
	}
	var page *listPage
	r.decode = func(a *response) (err error) {
		if page, err = pageOf(a, true); err == nil {
			r.examined = page.examined
		}
		return err
	}
	if err := c.do(ctx, r); err != nil {
		return 0, err
	}
	return page.count, p.noteCheck(page)
}
