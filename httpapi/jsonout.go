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

// writer encodes a response of any size into a buffer that its output may send between two pieces.
type writer struct {
	buf       *buffer
	mediaType string
	values    valueForm
	out       output
}

// output is the destination of a writer. Its methods may send and replace the bytes in the writer's buffer.
type output interface {
	// room waits until the buffer may grow by size bytes. It returns false if the response has failed.
	room(size int) bool
	// spare reports, without waiting or sending, whether the buffer may have size bytes in total.
	spare(size int) bool
	// spill sends the buffer if it is full. It returns false if the response has failed.
	spill() bool
	// remainingMS returns the time left for the key of a successful operation, or 0.
	remainingMS(op *trivetpb.Op, res *trivetpb.Result) uint64
}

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
func (w *writer) appendItem(it store.Item, form valueForm) {
	if !roomFor(w, it.Key, it.Value, form) {
		return
	}
	at := len(w.buf.b)
	if w.buf.b = appendItem(w.buf.b, it, form); w.mediaType == ndjsonType {
		w.buf.b = strictjson.EscapeLineBreaks(w.buf.b, at)
	}
}

// appendProtoItem appends before, then an item of a result.
func (w *writer) appendProtoItem(before string, it *trivetpb.Item, form valueForm) {
	w.buf.b = append(append(w.buf.b, before...), '{')
	w.appendProtoItemFields(it, form)
	w.buf.b = append(w.buf.b, '}')
}

func (w *writer) appendProtoItemFields(it *trivetpb.Item, form valueForm) {
	if roomFor(w, it.Key, it.Value, form) {
		w.buf.b = appendItemFields(w.buf.b, it.Key, it.Value, it.CreateRevision, it.ModRevision, it.Version, it.Lease, form)
	}
}

// appendArray appends an array of n small elements. Between two of them, the output may send what it has.
func (w *writer) appendArray(n int, element func(b []byte, i int) []byte) {
	w.appendEach(n, func(i int) { w.buf.b = element(w.buf.b, i) })
}

// appendEach is appendArray for elements that append themselves, because they may need room.
func (w *writer) appendEach(n int, element func(i int)) {
	w.buf.b = append(w.buf.b, '[')
	for i := range n {
		if i > 0 {
			w.buf.b = append(w.buf.b, ',')
		}
		if element(i); !w.out.spill() {
			return
		}
	}
	w.buf.b = append(w.buf.b, ']')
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
func (w *writer) appendResults(ops []*trivetpb.Op, results []*trivetpb.Result, inTxn bool) {
	w.appendEach(len(results), func(i int) { w.appendResult(opAt(ops, i), results[i], inTxn) })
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
func (w *writer) appendResult(op *trivetpb.Op, res *trivetpb.Result, inTxn bool) {
	problem := res.Problem
	if get := res.GetGet(); problem == nil && get != nil && get.Item == nil {
		problem = keyNotFound()
	}
	b := appendNumber(w.buf.b, `{"status":`, uint64(resultStatus(res, problem)))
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
		w.buf.b = append(b, ',')
		w.appendResultFields(op, res)
		b = appendRemaining(w.buf.b, w.out.remainingMS(op, res))
	}
	w.buf.b = append(b, '}')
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
func (w *writer) appendResultFields(op *trivetpb.Op, res *trivetpb.Result) {
	switch r := res.Result.(type) {
	case *trivetpb.Result_Put:
		w.appendPut(r.Put)
	case *trivetpb.Result_Delete:
		w.appendDelete(op.GetDelete(), r.Delete)
	case *trivetpb.Result_Get:
		w.appendProtoItemFields(r.Get.Item, w.values)
	case *trivetpb.Result_Range:
		w.appendRange(op.GetRange(), r.Range)
	case *trivetpb.Result_Add:
		w.buf.b = appendCounter(w.buf.b, r.Add.GetValue())
	case *trivetpb.Result_Txn:
		w.appendTxn(op.GetTxn(), r.Txn)
	case *trivetpb.Result_Touch:
		w.appendProtoItem(`"item":`, r.Touch.Item, w.values)
		w.buf.b = appendDuration(w.buf.b, `,"ttl":`, r.Touch.TtlMs)
	case *trivetpb.Result_Patch:
		w.buf.b = appendPatch(w.buf.b, r.Patch)
	case *trivetpb.Result_Job:
		w.buf.b = strictjson.AppendBytes(w.buf.b, "id", r.Job.Id)
		if r.Job.Merged {
			w.buf.b = append(w.buf.b, `,"merged":true`...)
		}
	case *trivetpb.Result_Receive:
		w.appendJobs(r.Receive.Jobs)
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

func (w *writer) appendPut(r *trivetpb.PutResult) {
	w.buf.b = appendNumber(w.buf.b, `"version":`, r.GetVersion())
	w.buf.b = strconv.AppendBool(append(w.buf.b, `,"created":`...), r.GetCreated())
	if r.GetPrev() != nil {
		w.appendProtoItem(`,"prev":`, r.Prev, w.values)
	}
}

// appendDelete appends the result of a delete. prev is a single item if one key was deleted, and a
// list if a range was.
func (w *writer) appendDelete(op *trivetpb.DeleteOp, r *trivetpb.DeleteResult) {
	w.buf.b = appendNumber(w.buf.b, `"deleted":`, r.GetDeleted())
	switch {
	case op.GetRange() != nil && op.GetPrev():
		w.buf.b = append(w.buf.b, `,"prev":`...)
		w.appendItems(r.GetPrev(), w.values)
	case len(r.GetPrev()) == 1:
		w.appendProtoItem(`,"prev":`, r.Prev[0], w.values)
	}
}

func (w *writer) appendRange(op *trivetpb.RangeOp, r *trivetpb.RangeResult) {
	w.buf.b = append(w.buf.b, `"items":`...)
	w.appendItems(r.GetItems(), w.values.unless(op.GetKeysOnly()))
	w.buf.b = appendNumber(w.buf.b, `,"count":`, r.GetCount())
	w.buf.b = append(w.buf.b, `,"more":`...)
	w.buf.b = strconv.AppendBool(w.buf.b, r.GetMore())
}

func (w *writer) appendItems(items []*trivetpb.Item, form valueForm) {
	w.appendEach(len(items), func(i int) { w.appendProtoItem("", items[i], form) })
}

// appendTxn appends the result of a txn. It needs the operations of the branch that was executed,
// because the form of some results depends on what was asked.
func (w *writer) appendTxn(op *trivetpb.TxnOp, r *trivetpb.TxnResult) {
	w.buf.b = append(w.buf.b, `"succeeded":`...)
	w.buf.b = strconv.AppendBool(w.buf.b, r.GetSucceeded())
	w.buf.b = append(w.buf.b, `,"results":`...)
	ops := op.GetElse()
	if r.GetSucceeded() {
		ops = op.GetThen()
	}
	w.appendResults(ops, r.GetResults(), true)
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
func appendList[T ~string | ~[]byte](w *writer, name string, entries []T) {
	text := func(entry T) bool { return utf8.ValidString(string(entry)) }
	list := func(name string, wanted bool, write func(b []byte, entry T) []byte) {
		w.buf.b = strictjson.AppendString(w.buf.b, name)
		w.buf.b = append(w.buf.b, ':', '[')
		first := true
		for _, entry := range entries {
			if text(entry) != wanted {
				continue
			}
			if !first {
				w.buf.b = append(w.buf.b, ',')
			}
			first = false
			w.buf.b = write(w.buf.b, entry)
			if !w.out.spill() {
				return
			}
		}
		w.buf.b = append(w.buf.b, ']')
	}
	list(name, true, strictjson.AppendString[T])
	if slices.ContainsFunc(entries, func(entry T) bool { return !text(entry) }) {
		w.buf.b = append(w.buf.b, ',')
		list(name+"64", false, func(b []byte, entry T) []byte {
			b = append(b, '"')
			b = base64.StdEncoding.AppendEncode(b, []byte(entry))
			return append(b, '"')
		})
	}
}

// roomFor waits for the memory of a key and its value.
func roomFor[K ~string | ~[]byte](w *writer, key K, value []byte, form valueForm) bool {
	if form == noValues {
		value = nil
	}
	size := len(key) + len(value)
	if w.mediaType == protobuf {
		return w.out.room(size + itemFramingBytes)
	}
	// Measuring takes almost as long as encoding.
	if most := strictjson.MaxExpansion*size + itemFramingBytes; size <= spillBytes && w.out.spare(len(w.buf.b)+most) {
		return true
	}
	size = strictjson.EncodedLen(strictjson.TextOf(key)) + strictjson.EncodedLen(strictjson.TextOf(value))
	if w.mediaType == ndjsonType {
		size += strictjson.LineBreakGrowth([]byte(key)) + strictjson.LineBreakGrowth(value)
	}
	return w.out.room(size + itemFramingBytes)
}
