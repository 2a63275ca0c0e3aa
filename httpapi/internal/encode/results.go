package encode

import (
	"slices"
	"strconv"

	"trivet/httpapi/internal/request"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

// appendResults appends the results of several operations as a JSON array. Between two results, the
// output may send what it has.
func (w *Writer) appendResults(ops []*trivetpb.Op, results []*trivetpb.Result, inTxn bool) {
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
func (w *Writer) appendResult(op *trivetpb.Op, res *trivetpb.Result, inTxn bool) {
	problem := res.Problem
	if get := res.GetGet(); problem == nil && get != nil && get.Item == nil {
		problem = KeyNotFound()
	}
	b := AppendNumber(w.Buf.B, `{"status":`, uint64(ResultStatus(res, problem)))
	if res.Revision != 0 && !inTxn {
		b = AppendNumber(b, `,"revision":`, res.Revision)
	}
	if res.Replayed {
		b = append(b, `,"replayed":true`...)
	}
	switch {
	case problem != nil:
		b = append(b, `,"problem":`...)
		b = AppendProblem(b, problem)
	case hasFields(op, res):
		w.Buf.B = append(b, ',')
		w.appendResultFields(op, res)
		b = appendRemaining(w.Buf.B, w.Out.RemainingMS(op, res))
	}
	w.Buf.B = append(b, '}')
}

// ResultStatus returns the HTTP status of the operation, the same as if it had been a request of
// its own.
func ResultStatus(res *trivetpb.Result, problem *trivetpb.Problem) int {
	switch {
	case problem != nil:
		return problem.Cause().Info().Status
	case res.GetPut().GetCreated(), len(res.GetJob().GetId()) > 0 && !res.GetJob().Merged:
		return 201
	}
	return 200
}

// hasFields reports whether appendResultFields appends anything for a successful result.
func hasFields(op *trivetpb.Op, res *trivetpb.Result) bool {
	return res.Result != nil && (res.GetJob() == nil || len(res.GetJob().Id) > 0 || len(op.GetJob().GetUnique()) > 0)
}

// appendResultFields appends the fields of a successful result, without braces and without the
// revision.
func (w *Writer) appendResultFields(op *trivetpb.Op, res *trivetpb.Result) {
	switch r := res.Result.(type) {
	case *trivetpb.Result_Put:
		w.appendPut(r.Put)
	case *trivetpb.Result_Delete:
		w.appendDelete(op.GetDelete(), r.Delete)
	case *trivetpb.Result_Get:
		w.appendProtoItemFields(r.Get.Item, w.Values)
	case *trivetpb.Result_Range:
		w.appendRange(op.GetRange(), r.Range)
	case *trivetpb.Result_Add:
		w.Buf.B = appendCounter(w.Buf.B, r.Add.GetValue())
	case *trivetpb.Result_Txn:
		w.appendTxn(op.GetTxn(), r.Txn)
	case *trivetpb.Result_Touch:
		w.appendProtoItem(`"item":`, r.Touch.Item, w.Values)
		w.Buf.B = AppendDuration(w.Buf.B, `,"ttl":`, r.Touch.TtlMs)
	case *trivetpb.Result_Patch:
		w.Buf.B = appendPatch(w.Buf.B, r.Patch)
	case *trivetpb.Result_Job:
		w.Buf.B = appendJobResult(w.Buf.B, r.Job)
	case *trivetpb.Result_Receive:
		w.appendJobs(r.Receive.Jobs)
	}
}

// appendJobResult appends the result of an enqueue, or of a deletion by a unique key.
func appendJobResult(b []byte, r *trivetpb.JobResult) []byte {
	if len(r.Id) == 0 {
		if b = append(b, `"deleted":0`...); r.Deleted { // a number, as for keys
			b[len(b)-1] = '1'
		}
		return strconv.AppendBool(append(b, `,"running":`...), r.Running)
	}
	b = strictjson.AppendBytes(b, "id", r.Id)
	if r.Merged {
		b = append(b, `,"merged":true`...)
	}
	if r.Deleted {
		b = append(b, `,"replaced":true`...)
	}
	if r.Running {
		b = append(b, `,"running":true`...)
	}
	return b
}

// appendPatch appends the result of a patch. Large sums are repeated as text, as in appendCounter.
func appendPatch(b []byte, r *trivetpb.PatchResult) []byte {
	b = AppendNumber(b, `"version":`, r.Version)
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
func exceedsFloat(n int64) bool { return n < -request.MaxNumber || n > request.MaxNumber }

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

func (w *Writer) appendPut(r *trivetpb.PutResult) {
	w.Buf.B = AppendNumber(w.Buf.B, `"version":`, r.GetVersion())
	w.Buf.B = strconv.AppendBool(append(w.Buf.B, `,"created":`...), r.GetCreated())
	if r.GetPrev() != nil {
		w.appendProtoItem(`,"prev":`, r.Prev, w.Values)
	}
}

// appendDelete appends the result of a delete. The field prev, if present, is a list for a range delete, and a
// single item for the delete of one key.
func (w *Writer) appendDelete(op *trivetpb.DeleteOp, r *trivetpb.DeleteResult) {
	w.Buf.B = AppendNumber(w.Buf.B, `"deleted":`, r.GetDeleted())
	switch {
	case op.GetRange() != nil && op.GetPrev():
		w.Buf.B = append(w.Buf.B, `,"prev":`...)
		w.appendItems(r.GetPrev(), w.Values)
	case len(r.GetPrev()) == 1:
		w.appendProtoItem(`,"prev":`, r.Prev[0], w.Values)
	}
}

func (w *Writer) appendRange(op *trivetpb.RangeOp, r *trivetpb.RangeResult) {
	w.Buf.B = append(w.Buf.B, `"items":`...)
	w.appendItems(r.GetItems(), w.Values.Unless(op.GetKeysOnly()))
	w.Buf.B = AppendNumber(w.Buf.B, `,"count":`, r.GetCount())
	w.Buf.B = append(w.Buf.B, `,"more":`...)
	w.Buf.B = strconv.AppendBool(w.Buf.B, r.GetMore())
}

func (w *Writer) appendItems(items []*trivetpb.Item, form ValueForm) {
	w.appendEach(len(items), func(i int) { w.appendProtoItem("", items[i], form) })
}

// appendTxn appends the result of a txn. It needs the operations of the branch that was executed,
// because the form of some results depends on what was asked.
func (w *Writer) appendTxn(op *trivetpb.TxnOp, r *trivetpb.TxnResult) {
	w.Buf.B = append(w.Buf.B, `"succeeded":`...)
	w.Buf.B = strconv.AppendBool(w.Buf.B, r.GetSucceeded())
	w.Buf.B = append(w.Buf.B, `,"results":`...)
	ops := op.GetElse()
	if r.GetSucceeded() {
		ops = op.GetThen()
	}
	w.appendResults(ops, r.GetResults(), true)
}

// Put writes the result of a put.
func (w *Writer) Put(result *trivetpb.Result, remainingMS uint64) {
	w.Buf.B = append(AppendNumber(w.Buf.B, `{"revision":`, result.Revision), ',')
	w.appendPut(result.GetPut())
	w.Buf.B = appendRemaining(w.Buf.B, remainingMS)
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// Result writes the result of a single operation.
func (w *Writer) Result(op *trivetpb.Op, result *trivetpb.Result) {
	w.Buf.B = append(w.Buf.B, '{')
	if hasFields(op, result) {
		w.appendResultFields(op, result)
		w.Buf.B = append(w.Buf.B, ',')
	}
	w.Buf.B = AppendNumber(w.Buf.B, `"revision":`, result.Revision)
	w.Buf.B = appendRemaining(w.Buf.B, w.Out.RemainingMS(op, result))
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// Txn writes the result of a transaction.
func (w *Writer) Txn(txn *trivetpb.TxnOp, result *trivetpb.Result) {
	w.Buf.B = AppendNumber(w.Buf.B, `{"revision":`, result.Revision)
	w.Buf.B = append(w.Buf.B, ',')
	w.appendTxn(txn, result.GetTxn())
	w.Buf.B = append(w.Buf.B, '}', '\n')
}
