package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"trivet/internal/units"
)

// The JSON encoding of transactions and results, for unbatched writes (idempotent.go).

// encode returns the transaction as JSON.
func (t *Txn) encode() ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(t.json())
	return b.Bytes(), err
}

type txnJSON struct {
	If   []compareJSON `json:"if,omitempty"`
	Then []opJSON      `json:"then,omitempty"`
	Else []opJSON      `json:"else,omitempty"`
}

func (t *Txn) json() (j txnJSON) {
	for _, cmp := range t.compares {
		j.If = append(j.If, cmp.json())
	}
	for i := range t.then {
		j.Then = append(j.Then, t.then[i].json())
	}
	for i := range t.elseOps {
		j.Else = append(j.Else, t.elseOps[i].json())
	}
	return j
}

type compareJSON struct {
	Key      *string         `json:"key,omitempty"`
	Key64    []byte          `json:"key64,omitempty"`
	Prefix   *string         `json:"prefix,omitempty"`
	Prefix64 []byte          `json:"prefix64,omitempty"`
	Target   string          `json:"target"`
	Op       string          `json:"op"`
	Number   any             `json:"number,omitempty"`
	Value    *string         `json:"value,omitempty"`
	Value64  []byte          `json:"value64,omitempty"`
	Field    *string         `json:"field,omitempty"`
	JSON     json.RawMessage `json:"json,omitempty"`
}

func (cmp Compare) json() compareJSON {
	j := compareJSON{Target: cmp.target, Op: cmp.op}
	if cmp.prefix {
		j.Prefix, j.Prefix64 = bytesJSON(cmp.key)
	} else {
		j.Key, j.Key64 = bytesJSON(cmp.key)
	}
	switch cmp.target {
	case "value":
		j.Value, j.Value64 = bytesJSON(cmp.value)
	case "field", "time":
		j.Field, j.JSON = &cmp.field, cmp.value
	case "lease":
		j.Number = leaseInJSON(cmp.number)
	default:
		j.Number = cmp.number
	}
	return j
}

type opJSON struct {
	Op       string  `json:"op"`
	Key      *string `json:"key,omitempty"`
	Key64    []byte  `json:"key64,omitempty"`
	Value    *string `json:"value,omitempty"`
	Value64  []byte  `json:"value64,omitempty"`
	Lease    any     `json:"lease,omitempty"`
	TTL      string  `json:"ttl,omitempty"`
	Delta    *int64  `json:"delta,omitempty"`
	Prefix   *string `json:"prefix,omitempty"`
	Prefix64 []byte  `json:"prefix64,omitempty"`
	Start    *string `json:"start,omitempty"`
	Start64  []byte  `json:"start64,omitempty"`
	End      *string `json:"end,omitempty"`
	End64    []byte  `json:"end64,omitempty"`
	Prev     bool    `json:"prev,omitempty"`
	rangeOptionsJSON
	txnJSON

	ExpiresAt string          `json:"expires_at,omitempty"`
	KeepLease bool            `json:"keep_lease,omitempty"`
	Min       *int64          `json:"min,omitempty"`
	Max       *int64          `json:"max,omitempty"`
	JSON      json.RawMessage `json:"json,omitempty"`
	Add       []incrementJSON `json:"add,omitempty"`
	Queue     *string         `json:"queue,omitempty"`
	Queue64   []byte          `json:"queue64,omitempty"`
	Delay     string          `json:"delay,omitempty"`
	RunAt     string          `json:"run_at,omitempty"`
	Group     string          `json:"group,omitempty"`
	Unique    string          `json:"unique,omitempty"`
	ID        string          `json:"id,omitempty"`
	Receipt   string          `json:"receipt,omitempty"`
}

type incrementJSON struct {
	Field string `json:"field"`
	Delta int64  `json:"delta"`
	Min   *int64 `json:"min,omitempty"`
	Max   *int64 `json:"max,omitempty"`
}

func (op *Op) json() opJSON {
	j := opJSON{Op: string(op.kind), Prev: op.prev}
	switch op.kind {
	case opPut, opDelete, opAdd, opGet, opTouch, opPatch:
		j.Key, j.Key64 = bytesJSON(op.key)
	case opEnqueue:
		m := op.message.GetEnqueue()
		j.Queue, j.Queue64 = bytesJSON(m.Queue)
		j.Value, j.Value64 = bytesJSON(m.Value)
		j.Delay, j.RunAt, j.Group, j.Unique = durationText(m.DelayMs), units.FormatDeadline(m.RunAtMs), string(m.Group), string(m.Unique)
	case opJob: // only Job.OpDone can be in a transaction
		m := op.message.GetJob()
		j.Queue, j.Queue64 = bytesJSON(m.Queue)
		j.Op, j.ID, j.Receipt = "ack", string(m.Id), string(m.Receipt)
	case opTxn:
		j.txnJSON = op.txn.json()
	default:
		op.keys.addToJSON(&j)
	}
	switch op.kind {
	case opPut:
		j.Value, j.Value64 = bytesJSON(op.value)
		if op.lease != 0 {
			j.Lease = leaseInJSON(op.lease)
		}
		j.TTL, j.KeepLease = durationText(uint64(op.ttl.Milliseconds())), op.keepLease
		j.ExpiresAt = units.FormatDeadline(op.expiresAtMS)
	case opTouch:
		j.TTL = durationText(op.message.GetTouch().TtlMs)
	case opAdd:
		j.Delta, j.Min, j.Max, j.TTL = &op.delta, op.min, op.max, durationText(uint64(op.ttl.Milliseconds()))
	case opPatch:
		m := op.message.GetPatch()
		j.JSON = m.Merge
		for _, add := range m.Add {
			j.Add = append(j.Add, incrementJSON{add.Field, add.Delta, add.Min, add.Max})
		}
	case opDeleteRange:
		j.Op = "delete"
	case opRange, opCount:
		j.Op, j.rangeOptionsJSON = "range", op.rangeJSON()
	}
	return j
}

func (r KeyRange) addToJSON(j *opJSON) {
	switch r.kind {
	case rangePrefix:
		j.Prefix, j.Prefix64 = bytesJSON(r.start)
	case rangeBetween, rangeKey:
		j.Start, j.Start64 = bytesJSON(r.start)
		j.End, j.End64 = bytesJSON(r.end)
	case rangeFrom, rangeAll: // for rangeAll start is empty
		j.Start, j.Start64 = bytesJSON(r.start)
	}
}

// bytesJSON returns b as text if it is valid UTF-8, and otherwise as bytes for the corresponding base64 field.
func bytesJSON[T ~string | ~[]byte](b T) (text *string, coded []byte) {
	s := string(b)
	if utf8.ValidString(s) {
		return &s, nil
	}
	return nil, []byte(s)
}

// decode decodes a transaction's response.
func (t *Txn) decode(a *response) (TxnResult, error) {
	var doc struct {
		Revision uint64 `json:"revision"`
		txnResultJSON
	}
	if err := decodeJSON(a, &doc); err != nil {
		return TxnResult{}, err
	}
	return doc.result(t, doc.Revision)
}

type txnResultJSON struct {
	Succeeded *bool             `json:"succeeded"`
	Results   []json.RawMessage `json:"results"`
}

// result converts the result of t, which may be nested, as committed at revision.
func (j *txnResultJSON) result(t *Txn, revision uint64) (TxnResult, error) {
	if j.Succeeded == nil || revision == 0 {
		return TxnResult{}, missing("succeeded or revision")
	}
	ops := t.branch(*j.Succeeded)
	if len(j.Results) != len(ops) {
		return TxnResult{}, fmt.Errorf("transaction has %d operations but the response has %d results", len(ops), len(j.Results))
	}
	res := TxnResult{Succeeded: *j.Succeeded, Revision: revision, Results: make([]OpResult, len(ops))}
	for i := range ops {
		var err error
		if res.Results[i], err = ops[i].result(j.Results[i], revision); err != nil {
			return TxnResult{}, fmt.Errorf("result %d: %w", i, err)
		}
	}
	return res, nil
}

// result decodes the result of an operation in a transaction committed at revision.
func (op *Op) result(data json.RawMessage, revision uint64) (res OpResult, err error) {
	var status struct {
		Status  int             `json:"status"`
		Problem json.RawMessage `json:"problem"`
	}
	if err := json.Unmarshal(data, &status); err != nil {
		return res, err
	}
	if op.kind == opGet && status.Status == 404 && status.Problem != nil {
		return OpResult{Get: &GetResult{}}, nil
	}
	if status.Problem != nil || status.Status < 200 || status.Status > 299 {
		// A failed operation would have failed the whole transaction.
		return res, errors.New("committed transaction contains a failed operation")
	}
	switch op.kind {
	case opPut:
		var j putJSON
		if err = json.Unmarshal(data, &j); err == nil {
			res.Put = &PutResult{}
			*res.Put, err = j.result(revision)
		}
	case opDelete, opDeleteRange:
		var j deleteJSON
		if err = json.Unmarshal(data, &j); err == nil {
			res.Delete = &DeleteResult{}
			*res.Delete, err = j.result(revision)
		}
	case opAdd:
		var j addJSON
		if err = json.Unmarshal(data, &j); err == nil {
			res.Add = &AddResult{}
			res.Add.Value, err = j.result()
		}
	case opGet:
		var j itemJSON
		if err = json.Unmarshal(data, &j); err == nil {
			res.Get = &GetResult{Found: true}
			res.Get.Item, err = j.item(false)
		}
	case opRange, opCount:
		var j rangeJSON
		if err = json.Unmarshal(data, &j); err == nil {
			res.Range = &RangeResult{}
			*res.Range, err = j.result(op.keysOnly)
		}
	case opTxn:
		var j txnResultJSON
		if err = json.Unmarshal(data, &j); err == nil {
			res.Txn = &TxnResult{}
			*res.Txn, err = j.result(op.txn, revision)
		}
	case opTouch:
		var j struct {
			Item itemJSON
			TTL  durationJSON
		}
		if err = json.Unmarshal(data, &j); err == nil {
			res.Touch = &TouchResult{TTL: time.Duration(j.TTL)}
			res.Touch.Item, err = j.Item.item(false)
		}
	case opPatch:
		var j struct {
			Version uint64
			Sums    []int64
		}
		if err = json.Unmarshal(data, &j); err == nil && j.Version == 0 {
			err = missing("version")
		}
		res.Patch = &PatchResult{Revision: revision, Version: j.Version, Sums: j.Sums}
	case opEnqueue:
		var j struct {
			ID     string
			Merged bool
		}
		if err = json.Unmarshal(data, &j); err == nil && j.ID == "" {
			err = missing("id")
		}
		res.Enqueue = &EnqueueResult{ID: j.ID, Merged: j.Merged}
	}
	return res, err
}

// putJSON, deleteJSON, addJSON and rangeJSON are the results of single requests and of operations in a
// transaction.
type putJSON struct {
	Version uint64    `json:"version"`
	Created bool      `json:"created"`
	Prev    *itemJSON `json:"prev"`
}

func (j *putJSON) result(revision uint64) (PutResult, error) {
	if revision == 0 || j.Version == 0 {
		return PutResult{}, missing("revision or version")
	}
	res := PutResult{Revision: revision, Version: j.Version, Created: j.Created}
	if j.Prev == nil {
		return res, nil
	}
	prev, err := j.Prev.item(false)
	res.Prev = &prev
	return res, err
}

type deleteJSON struct {
	Deleted *uint64   `json:"deleted"`
	Prev    itemsJSON `json:"prev"`
}

func (j *deleteJSON) result(revision uint64) (DeleteResult, error) {
	if revision == 0 || j.Deleted == nil {
		return DeleteResult{}, missing("revision or deleted")
	}
	res := DeleteResult{Revision: revision, Deleted: *j.Deleted}
	if j.Prev == nil {
		return res, nil
	}
	var err error
	res.Prev, err = j.Prev.items(false)
	return res, err
}

type addJSON struct {
	Value *int64 `json:"value"`
}

func (j *addJSON) result() (int64, error) {
	if j.Value == nil {
		return 0, missing("value")
	}
	return *j.Value, nil
}

type rangeJSON struct {
	Items itemsJSON `json:"items"`
	Count *uint64   `json:"count"`
	More  bool      `json:"more"`
}

func (j *rangeJSON) result(keysOnly bool) (RangeResult, error) {
	if j.Count == nil {
		return RangeResult{}, missing("count")
	}
	items, err := j.Items.items(keysOnly)
	return RangeResult{Items: items, Count: *j.Count, More: j.More}, err
}

// itemsJSON is a list of items. It also accepts a bare item, which the API returns for the deletion of a single
// key.
type itemsJSON []itemJSON

func (l *itemsJSON) UnmarshalJSON(data []byte) error {
	if data[0] == '[' {
		return json.Unmarshal(data, (*[]itemJSON)(l))
	}
	*l = make(itemsJSON, 1)
	return json.Unmarshal(data, &(*l)[0])
}

func (l itemsJSON) items(keysOnly bool) ([]Item, error) {
	items := make([]Item, len(l))
	for i := range l {
		var err error
		if items[i], err = l[i].item(keysOnly); err != nil {
			return nil, err
		}
	}
	return items, nil
}

type itemJSON struct {
	Key            *string `json:"key"`
	Key64          []byte  `json:"key64"`
	Value          *string `json:"value"`
	Value64        []byte  `json:"value64"`
	CreateRevision uint64  `json:"create_revision"`
	ModRevision    uint64  `json:"mod_revision"`
	Version        uint64  `json:"version"`
	Lease          uint64  `json:"lease"`
}

// item converts j to an Item. A value is required unless keysOnly is set.
func (j *itemJSON) item(keysOnly bool) (Item, error) {
	it := Item{CreateRevision: j.CreateRevision, ModRevision: j.ModRevision, Version: j.Version, Lease: j.Lease}
	switch {
	case j.Key != nil:
		it.Key = *j.Key
	case len(j.Key64) > 0:
		it.Key = string(j.Key64)
	default:
		return Item{}, missing("key")
	}
	switch {
	case keysOnly:
	case j.Value != nil:
		it.Value = []byte(*j.Value)
	case len(j.Value64) > 0:
		it.Value = j.Value64
	default:
		return Item{}, missing("value")
	}
	if it.ModRevision == 0 || it.CreateRevision == 0 || it.Version == 0 {
		return Item{}, errNoRevisions
	}
	return it, nil
}
