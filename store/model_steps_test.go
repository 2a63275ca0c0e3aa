package store

import (
	"cmp"

	"pgregory.net/rapid"

	"trivet/internal/trivetpb"
)

// modelSteps counts the writes of a key in the branches that a transaction takes.
type modelSteps struct{ all, deletes, done int }

// between reports whether the transaction has written the key, and will write it again.
func (s *modelSteps) between() bool { return s.deletes < s.all && s.done > 0 && s.done < s.all }

func modelWritesOne(op *trivetpb.Op) bool {
	return op.GetPut() != nil || op.GetAdd() != nil || len(op.GetDelete().GetKey()) > 0
}

func (w *modelWork) countSteps(t *trivetpb.TxnOp) {
	ops := t.Else
	if modelHolds(t, w.state) {
		ops = t.Then
	}
	for _, op := range ops {
		if op.GetTxn() != nil {
			w.countSteps(op.GetTxn())
		} else if modelWritesOne(op) {
			s := cmp.Or(w.steps[string(op.Key())], &modelSteps{})
			if s.all++; op.GetDelete() != nil {
				s.deletes++
			}
			w.steps[string(op.Key())] = s
		}
	}
}

// step executes an operation of a transaction. A key counts as changed only after its last write.
func (w *modelWork) step(op *trivetpb.Op) *trivetpb.Result {
	for key, s := range w.steps {
		if r := op.GetRange(); r != nil && s.between() && len(modelKeys(map[string]Item{key: {}}, r.Range)) > 0 {
			return fail(trivetpb.Code_DUPLICATE_KEY)
		}
	}
	s := w.steps[string(op.Key())]
	if !modelWritesOne(op) || s.deletes == s.all {
		return w.do(op)
	}
	changed := w.changed
	r := w.simple(op)
	s.done++
	_, exists := w.state[string(op.Key())]
	_, existed := w.states[w.revision][string(op.Key())]
	w.changed = changed || !s.between() && (exists || existed)
	w.setRevision(r)
	return r
}

// genSteps generates a transaction whose operations mostly have one key, which genOp rarely does.
func genSteps(t *rapid.T, m *model) *trivetpb.Op {
	key := []byte(genKey.Draw(t, "stepped key"))
	ops := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) *trivetpb.Op { return genOp(t, m, 2) }), 2, 5).Draw(t, "steps")
	for _, op := range leaves(txnOp(ops...)) {
		switch {
		case rapid.IntRange(0, 5).Draw(t, "other key") == 0:
		case op.GetPut() != nil:
			op.GetPut().Key, op.GetPut().Precondition = key, nil
		case op.GetAdd() != nil:
			op.GetAdd().Key = key
		case op.GetGet() != nil:
			op.GetGet().Key = key
		case op.GetRequire() != nil:
			op.GetRequire().Key = key
		case op.GetDelete() != nil:
			op.GetDelete().Key, op.GetDelete().Range, op.GetDelete().Precondition = key, nil, nil
		}
	}
	return txnOp(ops...)
}
