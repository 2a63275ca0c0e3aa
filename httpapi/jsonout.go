package httpapi

import (
	"encoding/base64"
	"slices"
	"strconv"
	"unicode/utf8"

	"trivet/httpapi/internal/strictjson"
	"trivet/store"
	"trivet/trivetpb"
)

// JSON is written by hand, because reflection would be most of the cost of a small answer. Like
// those of strconv, the functions append to b and return it.

// appendNumber appends before, then the number.
func appendNumber(b []byte, before string, n uint64) []byte {
	b = append(b, before...)
	return strconv.AppendUint(b, n, 10)
}

// appendItem appends an item of the store as JSON. With noValues, it has the value's size instead.
func appendItem(b []byte, it store.Item, form valueForm) []byte {
	b = append(b, '{')
	b = appendItemFields(b, it.Key, it.Value, it.CreateRevision, it.ModRevision, it.Version, it.Lease, form)
	if form == noValues {
		b = appendNumber(b, `,"size":`, uint64(len(it.Value)))
	}
	return append(b, '}')
}

// appendItem waits for the item's memory, and appends it.
func (d *document) appendItem(it store.Item, form valueForm) {
	if !roomFor(d, it.Key, it.Value, form) {
		return
	}
	at := len(d.buf.b)
	if d.buf.b = appendItem(d.buf.b, it, form); d.mediaType == ndjsonType {
		d.buf.b = strictjson.EscapeLineBreaks(d.buf.b, at)
	}
}

// appendProtoItem appends before, then an item of a result.
func (d *document) appendProtoItem(before string, it *trivetpb.Item, form valueForm) {
	d.buf.b = append(append(d.buf.b, before...), '{')
	d.appendProtoItemFields(it, form)
	d.buf.b = append(d.buf.b, '}')
}

func (d *document) appendProtoItemFields(it *trivetpb.Item, form valueForm) {
	if roomFor(d, it.Key, it.Value, form) {
		d.buf.b = appendItemFields(d.buf.b, it.Key, it.Value, it.CreateRevision, it.ModRevision, it.Version, it.Lease, form)
	}
}

// appendArray appends an array of n small elements. Between two of them, the document may send what it has.
func (d *document) appendArray(n int, element func(b []byte, i int) []byte) {
	d.appendEach(n, func(i int) { d.buf.b = element(d.buf.b, i) })
}

// appendEach is appendArray for elements that append themselves, because they may need room.
func (d *document) appendEach(n int, element func(i int)) {
	d.buf.b = append(d.buf.b, '[')
	for i := range n {
		if i > 0 {
			d.buf.b = append(d.buf.b, ',')
		}
		if element(i); !d.spill() {
			return
		}
	}
	d.buf.b = append(d.buf.b, ']')
}

func appendItemFields[K ~string | ~[]byte](b []byte, key K, value []byte, create, mod, version, lease uint64, form valueForm) []byte {
	b = strictjson.AppendBytes(b, "key", key)
	if form != noValues {
		b = appendValue(append(b, ','), value, form)
	}
	return appendItemNumbers(b, create, mod, version, lease)
}

func appendItemNumbers(b []byte, create, mod, version, lease uint64) []byte {
	b = appendNumber(b, `,"create_revision":`, create)
	b = appendNumber(b, `,"mod_revision":`, mod)
	b = appendNumber(b, `,"version":`, version)
	return appendNumber(b, `,"lease":`, lease)
}

// appendResults appends the results of several operations as a JSON array. Between two results, the
// document may send what it has.
func (d *document) appendResults(ops []*trivetpb.Op, results []*trivetpb.Result, inTxn bool) {
	d.appendEach(len(results), func(i int) { d.appendResult(opAt(ops, i), results[i], inTxn) })
}

func opAt(ops []*trivetpb.Op, i int) *trivetpb.Op {
	if i < len(ops) {
		return ops[i]
	}
	return nil
}

// appendResult appends one result as an object: its status, its revision, and the fields that the
// single call would return, or its problem. Inside a txn the revision is left out, because the txn
// has one for all.
func (d *document) appendResult(op *trivetpb.Op, res *trivetpb.Result, inTxn bool) {
	problem := res.Problem
	if get := res.GetGet(); problem == nil && get != nil && get.Item == nil {
		problem = keyNotFound()
	}
	b := appendNumber(d.buf.b, `{"status":`, uint64(resultStatus(res, problem)))
	if res.Revision != 0 && !inTxn {
		b = appendNumber(b, `,"revision":`, res.Revision)
	}
	if res.Replayed {
		b = append(b, `,"replayed":true`...)
	}
	switch {
	case problem != nil:
		b = append(b, `,"problem":`...)
		b = appendProblem(b, problem)
	case hasFields(res):
		d.buf.b = append(b, ',')
		d.appendResultFields(op, res)
		b = appendRemaining(d.buf.b, d.c.resultRemainingMS(op, res))
	}
	d.buf.b = append(b, '}')
}

// resultStatus returns the HTTP status of the operation, the same as if it had been a request of
// its own.
func resultStatus(res *trivetpb.Result, problem *trivetpb.Problem) int {
	switch {
	case problem != nil:
		return problem.Cause().Info().Status
	case res.GetPut().GetCreated(), len(res.GetJob().GetId()) > 0 && !res.GetJob().Merged:
		return 201
	}
	return 200
}

// hasFields reports whether appendResultFields appends anything for a successful result.
func hasFields(res *trivetpb.Result) bool {
	return res.Result != nil && (res.GetJob() == nil || len(res.GetJob().Id) > 0)
}

// appendResultFields appends the fields of a successful result, without braces and without the
// revision.
func (d *document) appendResultFields(op *trivetpb.Op, res *trivetpb.Result) {
	switch r := res.Result.(type) {
	case *trivetpb.Result_Put:
		d.appendPut(r.Put)
	case *trivetpb.Result_Delete:
		d.appendDelete(op.GetDelete(), r.Delete)
	case *trivetpb.Result_Get:
		d.appendProtoItemFields(r.Get.Item, d.c.valueForm)
	case *trivetpb.Result_Range:
		d.appendRange(op.GetRange(), r.Range)
	case *trivetpb.Result_Add:
		d.buf.b = appendCounter(d.buf.b, r.Add.GetValue())
	case *trivetpb.Result_Txn:
		d.appendTxn(op.GetTxn(), r.Txn)
	case *trivetpb.Result_Touch:
		d.appendProtoItem(`"item":`, r.Touch.Item, d.c.valueForm)
		d.buf.b = appendDuration(d.buf.b, `,"ttl":`, r.Touch.TtlMs)
	case *trivetpb.Result_Patch:
		d.buf.b = appendPatch(d.buf.b, r.Patch)
	case *trivetpb.Result_Job:
		d.buf.b = strictjson.AppendBytes(d.buf.b, "id", r.Job.Id)
		if r.Job.Merged {
			d.buf.b = append(d.buf.b, `,"merged":true`...)
		}
	case *trivetpb.Result_Receive:
		d.appendJobs(r.Receive.Jobs)
	}
}

// appendPatch appends the result of a patch. Large sums are repeated as text, as in appendCounter.
func appendPatch(b []byte, r *trivetpb.PatchResult) []byte {
	b = appendNumber(b, `"version":`, r.Version)
	list := func(name, quote string) {
		b = append(b, name...)
		for _, sum := range r.Sums {
			b = strconv.AppendInt(append(b, quote...), sum, 10)
			b = append(append(b, quote...), ',')
		}
		b[len(b)-1] = ']'
	}
	if len(r.Sums) > 0 {
		list(`,"sums":[`, "")
	}
	if slices.ContainsFunc(r.Sums, exceedsFloat) {
		list(`,"sums_text":[`, `"`)
	}
	return b
}

// exceedsFloat reports whether a float64 may round n.
func exceedsFloat(n int64) bool { return n < -maxNumber || n > maxNumber }

// appendCounter appends a counter's value. If it is too large for readers that store numbers as
// floating point (JavaScript, jq), it is appended as text too.
func appendCounter(b []byte, value int64) []byte {
	b = append(b, `"value":`...)
	b = strconv.AppendInt(b, value, 10)
	if exceedsFloat(value) {
		b = append(b, `,"value_text":"`...)
		b = append(strconv.AppendInt(b, value, 10), '"')
	}
	return b
}

func (d *document) appendPut(r *trivetpb.PutResult) {
	d.buf.b = appendNumber(d.buf.b, `"version":`, r.GetVersion())
	d.buf.b = strconv.AppendBool(append(d.buf.b, `,"created":`...), r.GetCreated())
	if r.GetPrev() != nil {
		d.appendProtoItem(`,"prev":`, r.Prev, d.c.valueForm)
	}
}

// appendDelete appends the result of a delete. prev is a single item if one key was deleted, and a
// list if a range was.
func (d *document) appendDelete(op *trivetpb.DeleteOp, r *trivetpb.DeleteResult) {
	d.buf.b = appendNumber(d.buf.b, `"deleted":`, r.GetDeleted())
	switch {
	case op.GetRange() != nil && op.GetPrev():
		d.buf.b = append(d.buf.b, `,"prev":`...)
		d.appendItems(r.GetPrev(), d.c.valueForm)
	case len(r.GetPrev()) == 1:
		d.appendProtoItem(`,"prev":`, r.Prev[0], d.c.valueForm)
	}
}

func (d *document) appendRange(op *trivetpb.RangeOp, r *trivetpb.RangeResult) {
	d.buf.b = append(d.buf.b, `"items":`...)
	d.appendItems(r.GetItems(), d.c.valueForm.unless(op.GetKeysOnly()))
	d.buf.b = appendNumber(d.buf.b, `,"count":`, r.GetCount())
	d.buf.b = append(d.buf.b, `,"more":`...)
	d.buf.b = strconv.AppendBool(d.buf.b, r.GetMore())
}

func (d *document) appendItems(items []*trivetpb.Item, form valueForm) {
	d.appendEach(len(items), func(i int) { d.appendProtoItem("", items[i], form) })
}

// appendTxn appends the result of a txn. It needs the operations of the branch that was executed,
// because the form of some results depends on what was asked.
func (d *document) appendTxn(op *trivetpb.TxnOp, r *trivetpb.TxnResult) {
	d.buf.b = append(d.buf.b, `"succeeded":`...)
	d.buf.b = strconv.AppendBool(d.buf.b, r.GetSucceeded())
	d.buf.b = append(d.buf.b, `,"results":`...)
	ops := op.GetElse()
	if r.GetSucceeded() {
		ops = op.GetThen()
	}
	d.appendResults(ops, r.GetResults(), true)
}

// appendHolder appends the holder of a lock.
func appendHolder(b []byte, h *trivetpb.LockHolder) []byte {
	b = append(b, '{')
	b = appendHolderFields(b, h)
	return append(b, '}')
}

func appendHolderFields(b []byte, h *trivetpb.LockHolder) []byte {
	b = appendNumber(b, `"token":`, h.Token)
	b = appendNumber(b, `,"lease":`, h.Lease)
	b = appendText(append(b, ','), "owner", h.Owner)
	return appendDuration(b, `,"ttl":`, h.TtlMs)
}

// appendList appends a list of the entries that are valid text, under the name. If there are
// others, they follow in base64, under the name with the suffix 64.
func appendList[T ~string | ~[]byte](d *document, name string, entries []T) {
	text := func(entry T) bool { return utf8.ValidString(string(entry)) }
	list := func(name string, wanted bool, write func(b []byte, entry T) []byte) {
		d.buf.b = strictjson.AppendString(d.buf.b, name)
		d.buf.b = append(d.buf.b, ':', '[')
		first := true
		for _, entry := range entries {
			if text(entry) != wanted {
				continue
			}
			if !first {
				d.buf.b = append(d.buf.b, ',')
			}
			first = false
			d.buf.b = write(d.buf.b, entry)
			if !d.spill() {
				return
			}
		}
		d.buf.b = append(d.buf.b, ']')
	}
	list(name, true, strictjson.AppendString[T])
	if slices.ContainsFunc(entries, func(entry T) bool { return !text(entry) }) {
		d.buf.b = append(d.buf.b, ',')
		list(name+"64", false, func(b []byte, entry T) []byte {
			b = append(b, '"')
			b = base64.StdEncoding.AppendEncode(b, []byte(entry))
			return append(b, '"')
		})
	}
}
