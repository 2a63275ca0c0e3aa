package client

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"

	"trivet/internal/trivetpb"
)

// Query is like [Client.Query], and the commit requires that its results are unchanged: that no document was added
// to them, changed or removed. With a Limit, that concerns only the part of the index up to the last result,
// and whether more results follow.
//
// The results do not reflect the writes of this Tx, so Query returns [ErrBadRequest] if the Tx has written a key
// under the index's prefix before the loop began. It also refuses a filter (see Query.Where). If Query fails, the
// update writes nothing.
func (tx *Tx) Query(index string, q Query) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		earlier := len(tx.ops)
		queryItems(q, func(q Query) (Page[Item], error) { return tx.queryPage(index, q, earlier) })(yield)
	}
}

// QueryPage is like [Client.QueryPage], with the semantics of [Tx.Query]. With Query.Count, the commit depends on all
// matches, and QueryPage returns [ErrTooLarge] if there are more than 100,000.
func (tx *Tx) QueryPage(index string, q Query) (Page[Item], error) {
	return fullPage(q, func(q Query) (Page[Item], error) { return tx.queryPage(index, q, len(tx.ops)) })
}

func (tx *Tx) queryPage(index string, q Query, earlier int) (page Page[Item], err error) {
	equal, _ := json.Marshal(q.Equal) // the query reports an invalid value
	for _, c := range q.Where.list {
		if c.Op == "==" || c.Op == "contains" {
			equal = append(equal, c.Operand...)
		}
	}
	err = tx.checkedRead(index+string(equal), fmt.Sprint(index, q), earlier, func(ctx context.Context, p *params) error {
		page, err = tx.c.queryPage(ctx, index, q, p)
		return err
	}, &noParams)
	return page, err
}

// List is like [Client.List], with the semantics of [Tx.Query]. It does not accept AtRevision or Where.
func (tx *Tx) List(keys KeyRange, opts ...ListOption) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		err := tx.checkedRead(keys.start, fmt.Sprint("list", keys), len(tx.ops), func(ctx context.Context, p *params) error {
			return tx.c.list(ctx, keys, p, func(it Item) bool { return yield(it, nil) })
		}, paramsOf(opts, ListOption.toList))
		if err != nil {
			yield(Item{}, err)
		}
	}
}

// Count is like [Client.Count], with the semantics of [Tx.Query]. It returns [ErrTooLarge] for more than 100,000 keys.
func (tx *Tx) Count(keys KeyRange) (count uint64, err error) {
	err = tx.checkedRead(keys.start, fmt.Sprint("count", keys), len(tx.ops), func(ctx context.Context, p *params) error {
		count, err = tx.c.countUnbatched(ctx, keys, p)
		return err
	}, &noParams)
	return count, err
}

// checkedRead calls read with a copy of p that adds the check of each page to the commit. earlier is the number
// of operations that the Tx had when the caller began to read. Reads with the same name share a turn, and
// query describes what is read, apart from p.
func (tx *Tx) checkedRead(name, query string, earlier int, read func(context.Context, *params) error, p *params) error {
	if e := tx.check(false); e != nil {
		return e
	}
	if p.hasRevision {
		return tx.abortOn(refusal("update", trivetpb.Code_BAD_REQUEST, "a Tx cannot list an earlier revision"))
	}
	this := namedRead{name: "\x00" + name, query: fmt.Sprint(query, p.afterKey, p.limit, p.reverse)}
	tx.yielded += tx.turn.join(tx.ctx, tx.c.updateTurns, this)
	checked := *p
	checked.onCheck = func(text string) error { return tx.addCheck(this, text, earlier) }
	err := read(tx.ctx, &checked)
	tx.readFailed = tx.readFailed || err != nil
	return tx.abortOn(err)
}

func (tx *Tx) addCheck(read namedRead, text string, earlier int) error {
	check := trivetpb.ParseCheck(text)
	if check == nil {
		return refusal("update", trivetpb.Code_INTERNAL, "the response has no valid check")
	}
	if e := tx.check(tx.reads() >= maxUpdateKeys); e != nil {
		return e
	}
	start, end := string(check.Range.GetStart()), string(check.Range.GetEnd())
	if slices.ContainsFunc(tx.ops[:earlier], func(op Op) bool { return op.writesWithin(start, end) }) {
		return refusal("update", trivetpb.Code_BAD_REQUEST, "a query or list would not see the earlier writes of this Tx to keys from %s: make it before those writes", quoteShort(start))
	}
	read.Compare = Compare{message: check}
	tx.checks = append(tx.checks, read)
	return nil
}

// writesTo reports whether the Tx writes to a key that a query or list with the given name covers.
func (tx *Tx) writesTo(name string) bool {
	return slices.ContainsFunc(tx.checks, func(read namedRead) bool {
		start, end := string(read.message.Range.GetStart()), string(read.message.Range.GetEnd())
		return read.name == name && slices.ContainsFunc(tx.ops, func(op Op) bool { return op.writesWithin(start, end) })
	})
}

// writesWithin reports whether the operation may write a key from start to end. An empty end is no bound.
func (op *Op) writesWithin(start, end string) bool {
	from, to := op.key, op.key+"\x00"
	switch {
	case op.reads():
		return false
	case op.kind == opTxn:
		return slices.ContainsFunc(slices.Concat(op.txn.then, op.txn.elseOps), func(op Op) bool { return op.writesWithin(start, end) })
	case op.key == "":
		from, to = op.keys.bounds()
	}
	return (end == "" || from < end) && (to == "" || start < to)
}
