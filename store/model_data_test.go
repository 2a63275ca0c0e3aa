package store

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

// dataModel is a naive model of counters, documents, queues and indexes. It has documents u/0 to u/9,
// counters c/0 and c/1, and one queue, whose jobs it keeps as records instead of keys.
type dataModel struct {
	clock, revision uint64
	items           map[string]modelValue
	jobs            map[string]modelJob
	// indexes holds the state of "email" and "n".
	indexes map[string]trivetpb.SnapshotIndex_State
	// written has the keys and jobs that the current command changed.
	written  map[string]bool
	enqueued int
}

type modelValue struct {
	text          string
	ttl, deadline uint64
}

type modelJob struct {
	state, payload string
	tries          uint64
	ttl, deadline  uint64
}

var modelIndexes = map[string]*trivetpb.IndexSpec{
	"email": {Name: "email", Prefix: []byte("u/"), Unique: true, Fields: []*trivetpb.IndexField{{Field: "/email", FoldAscii: true}}},
	"n":     {Name: "n", Prefix: []byte("u/"), Fields: []*trivetpb.IndexField{{Field: "/n", Type: trivetpb.IndexField_DECIMAL}}},
}

func object(text string) (map[string]any, bool) {
	var o map[string]any
	return o, json.Unmarshal([]byte(text), &o) == nil
}

// entries returns the values of an index by key, and the skipped keys. Fillers after u/4 end the
// first step of a build.
func (m *dataModel) entries(name string, state trivetpb.SnapshotIndex_State) (values map[string]string, skipped int) {
	values = map[string]string{}
	for key, item := range m.items {
		if key[0] != 'u' || state == trivetpb.SnapshotIndex_FAILED || state == trivetpb.SnapshotIndex_BUILDING && key > "u/4" {
			continue
		}
		o, valid := object(item.text)
		text, isText := o[name].(string)
		number, isNumber := o[name].(float64)
		switch {
		case name == "email" && isText:
			values[key] = strings.ToLower(text)
		case name == "n" && isNumber:
			values[key] = fmt.Sprintf("%06.0f", number+1000)
		case !valid || o[name] != nil:
			skipped++
		}
	}
	return values, skipped
}

func (m *dataModel) violated(name string, state trivetpb.SnapshotIndex_State) bool {
	values, skipped := m.entries(name, state)
	return name == "email" && (skipped > 0 || len(slices.Compact(slices.Sorted(maps.Values(values)))) < len(values))
}

func (m *dataModel) build(name string, state trivetpb.SnapshotIndex_State) {
	if m.indexes[name] = state; m.violated(name, state) {
		m.indexes[name] = trivetpb.SnapshotIndex_FAILED
	}
}

func (m *dataModel) inState(states ...string) (ids []string) {
	for _, id := range slices.Sorted(maps.Keys(m.jobs)) {
		if slices.Contains(states, m.jobs[id].state) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (m *dataModel) set(key string, v modelValue) { m.items[key], m.written[key] = v, true }

func (m *dataModel) setJob(id string, j modelJob, state string, ttl uint64) {
	j.state, j.ttl, j.deadline = state, ttl, m.clock+ttl
	m.jobs[id], m.written[id] = j, true
}

// op applies an operation, and returns its code and the IDs of the jobs that it received.
func (m *dataModel) op(op *trivetpb.Op, receipts map[string]string) (code trivetpb.Code, received []string) {
	switch op := op.Op.(type) {
	case *trivetpb.Op_Put:
		m.set(string(op.Put.Key), modelValue{string(op.Put.Value), op.Put.TtlMs, m.clock + op.Put.TtlMs})
	case *trivetpb.Op_Delete:
		if _, ok := m.items[string(op.Delete.Key)]; ok {
			m.written[string(op.Delete.Key)] = true
		}
		delete(m.items, string(op.Delete.Key))
	case *trivetpb.Op_Add:
		v, ok := m.items[string(op.Add.Key)]
		if !ok {
			v = modelValue{"0", op.Add.TtlMs, m.clock + op.Add.TtlMs}
		}
		n, _ := strconv.ParseInt(v.text, 10, 64)
		if n += op.Add.Delta; op.Add.Delta < 0 && n < *op.Add.Min || op.Add.Delta > 0 && n > *op.Add.Max {
			return trivetpb.Code_OUT_OF_BOUNDS, nil
		}
		v.text = fmt.Sprint(n)
		m.set(string(op.Add.Key), v)
	case *trivetpb.Op_Touch:
		v, ok := m.items[string(op.Touch.Key)]
		if !ok {
			return trivetpb.Code_KEY_NOT_FOUND, nil
		} else if v.ttl == 0 {
			return trivetpb.Code_NO_TTL, nil
		}
		v.deadline = m.clock + v.ttl
		m.items[string(op.Touch.Key)] = v
	case *trivetpb.Op_Patch:
		return m.patch(op.Patch), nil
	case *trivetpb.Op_Enqueue:
		state := map[bool]string{true: "ready", false: "delayed"}[op.Enqueue.DelayMs == 0]
		m.setJob(fmt.Sprintf("%016x-%016x", m.revision+1, m.enqueued), modelJob{payload: string(op.Enqueue.Value)}, state, op.Enqueue.DelayMs)
		m.enqueued++
	case *trivetpb.Op_Receive:
		if op.Receive.Ordered && len(m.inState("taken", "delayed")) > 0 {
			break
		}
		for _, id := range m.inState("ready") {
			if j := m.jobs[id]; len(received) == int(op.Receive.Limit) {
				break
			} else if j.tries >= uint64(op.Receive.MaxAttempts) {
				m.setJob(id, j, "dead", 0)
			} else {
				j.tries++
				m.setJob(id, j, "taken", op.Receive.VisibilityMs)
				received = append(received, fmt.Sprint(id, j.payload, j.tries))
			}
		}
	case *trivetpb.Op_Job:
		return m.job(op.Job, receipts), nil
	case *trivetpb.Op_Txn:
		c := op.Txn.If[0]
		o, _ := object(m.items[string(c.Key)].text)
		bound, _ := strconv.ParseFloat(string(c.Value), 64)
		if n, isNumber := o["n"].(float64); isNumber && n > bound {
			break
		}
		for _, inner := range op.Txn.Else {
			if code, _ := m.op(inner, receipts); code != trivetpb.Code_OK {
				return code, nil
			}
		}
	}
	return trivetpb.Code_OK, received
}

func (m *dataModel) patch(op *trivetpb.PatchOp) trivetpb.Code {
	v, exists := m.items[string(op.Key)]
	o, valid := object(v.text)
	if !exists {
		return trivetpb.Code_KEY_NOT_FOUND
	} else if !valid {
		return trivetpb.Code_NOT_A_DOCUMENT
	}
	changes, _ := object(string(op.Merge))
	maps.Copy(o, changes)
	maps.DeleteFunc(o, func(name string, _ any) bool { change, ok := changes[name]; return ok && change == nil })
	for _, inc := range op.Add {
		value, present := o["n"]
		n, isNumber := value.(float64)
		if present && !isNumber {
			return trivetpb.Code_NOT_A_NUMBER
		} else if inc.Delta < 0 && int64(n)+inc.Delta < *inc.Min {
			return trivetpb.Code_OUT_OF_BOUNDS
		}
		o["n"] = n + float64(inc.Delta)
	}
	text, _ := json.Marshal(o)
	v.text = string(text)
	m.set(string(op.Key), v)
	return trivetpb.Code_OK
}

func (m *dataModel) job(op *trivetpb.JobOp, receipts map[string]string) trivetpb.Code {
	id := string(op.Id)
	j, exists := m.jobs[id]
	switch {
	case len(op.Receipt) > 0 && (j.state != "taken" || receipts[id] != string(op.Receipt)):
		return trivetpb.Code_JOB_LOST
	case !exists, op.Action == trivetpb.JobOp_RETRY && j.state != "dead" && j.state != "delayed":
		return trivetpb.Code_NOT_FOUND
	case op.Action == trivetpb.JobOp_EXTEND:
		j.deadline = m.clock + j.ttl
		m.jobs[id] = j
	case op.Action == trivetpb.JobOp_RETRY:
		m.setJob(id, modelJob{payload: j.payload}, "ready", 0)
	case op.Action == trivetpb.JobOp_NACK:
		m.setJob(id, j, map[bool]string{true: "ready", false: "delayed"}[op.DelayMs == 0], op.DelayMs)
	default:
		delete(m.jobs, id)
		m.written[id] = true
	}
	return trivetpb.Code_OK
}

func (m *dataModel) expire() {
	for _, name := range []string{"email", "n"} {
		if state, ok := m.indexes[name]; ok && state == trivetpb.SnapshotIndex_BUILDING {
			m.build(name, trivetpb.SnapshotIndex_READY)
			break
		}
	}
	maps.DeleteFunc(m.items, func(_ string, v modelValue) bool { return v.ttl != 0 && v.deadline <= m.clock })
	for _, id := range m.inState("taken", "delayed") {
		if j := m.jobs[id]; j.deadline <= m.clock {
			m.setJob(id, j, "ready", 0)
		}
	}
}

// dataGenerator generates operations. slot keeps those of one transaction on different keys.
type dataGenerator struct {
	*rand.Rand
	m        *dataModel
	receipts map[string]string
}

func oneOf[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

func (g dataGenerator) op(slot int) *trivetpb.Op {
	key := fmt.Sprint("u/", (slot+3*g.IntN(3))%10)
	email := oneOf(g.Rand, `"a"`, `"A"`, `"b"`, `"c"`, `"d"`, `"e"`, `"f"`, `"g"`, `"h"`, `"i"`, `"j"`, `null`, `null`, `null`, `7`)
	ttl := oneOf[uint64](g.Rand, 0, 1000, 3000)
	switch g.IntN(12) {
	case 0, 1:
		if g.IntN(25) == 0 {
			return putOp(key, "{")
		}
		return ttlPut(key, fmt.Sprintf(`{"email":%s,"n":%s}`, email, oneOf(g.Rand, "-2", "0", "1", "9", "10", "null", "true")), ttl)
	case 2:
		return deleteOp(key)
	case 3:
		op := addOp(fmt.Sprint("c/", slot), int64(g.IntN(7)-3))
		op.GetAdd().Min, op.GetAdd().Max, op.GetAdd().TtlMs = new(int64(g.IntN(2))), new(int64(3)), ttl
		return op
	case 4:
		return touchOp(oneOf(g.Rand, key, "c/0"))
	case 5:
		return patchOp(key, `{"email":`+email+`}`)
	case 6:
		return patchOp(key, oneOf(g.Rand, "", `{"n":3}`), &trivetpb.Increment{Field: "/n", Delta: int64(g.IntN(5) - 3), Min: new(int64(0))})
	case 7, 8:
		return enqueueOp("q", fmt.Sprint(g.Int()), oneOf[uint64](g.Rand, 0, 0, 0, 1000))
	}
	ids := append(g.m.inState("taken", "taken", "dead", "delayed"), "none")
	if slot > 0 { // one job operation per transaction, before any enqueue
		return getOp(key)
	}
	id, action := oneOf(g.Rand, ids...), trivetpb.JobOp_Action(g.IntN(5))
	op := jobOp(action, "q", id, "")
	if needsReceipt(op.GetJob()) {
		op.GetJob().Receipt = []byte(cmp.Or(oneOf(g.Rand, g.receipts[id], g.receipts[id], g.receipts[id], ""), "stale"))
	}
	if action == trivetpb.JobOp_NACK {
		op.GetJob().DelayMs = ttl
	}
	return op
}

func (g dataGenerator) command() *trivetpb.Op {
	switch g.IntN(5) {
	case 0:
		return receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q"), Limit: 1 + g.Uint32N(3), VisibilityMs: 2000, MaxAttempts: 2, Ordered: g.IntN(4) == 0})
	case 1, 2:
		op := txnOp()
		op.GetTxn().If = []*trivetpb.Compare{fieldCompare("u/1", "/n", trivetpb.Compare_GREATER, "9.0")}
		op.GetTxn().Else = []*trivetpb.Op{g.op(0), g.op(1), g.op(2)}
		return op
	}
	return g.op(oneOf(g.Rand, 0, 0, 1, 2))
}

func (m *dataModel) requireEqual(t *testing.T, s *Store) {
	v, err := s.View(0)
	require.NoError(t, err)
	defer v.Close()
	found := 0
	for item := range v.Range(&trivetpb.KeyRange{}, RangeOptions{}) {
		if len(item.Key) == 3 {
			found++
			if want := m.items[item.Key].text; want != string(item.Value) {
				require.JSONEq(t, want, string(item.Value), item.Key)
			}
		}
	}
	require.Len(t, m.items, found)
	info, _ := s.Queue("q")
	count := func(state string) uint64 { return uint64(len(m.inState(state))) }
	require.Equal(t, QueueInfo{Name: "q", Ready: count("ready"), InFlight: count("taken"), Delayed: count("delayed"), Dead: count("dead")}, info)
	require.Len(t, v.Indexes(), len(m.indexes))
	for name, state := range m.indexes {
		values, skipped := m.entries(name, state)
		info, _ := v.Index(name)
		require.Equal(t, []int{int(state), len(values), skipped}, []int{int(info.State), int(info.Entries), int(info.Skipped)}, name)
		if state != trivetpb.SnapshotIndex_READY {
			continue
		}
		want := slices.SortedFunc(maps.Keys(values), func(a, b string) int { return cmp.Or(cmp.Compare(values[a], values[b]), cmp.Compare(a, b)) })
		require.Equal(t, want, queryKeys(t, v, name, IndexQuery{Limit: 2}))
		slices.Reverse(want)
		require.Equal(t, want, queryKeys(t, v, name, IndexQuery{Limit: 3, Reverse: true}))
	}
	requireDerivedSound(t, s.state)
}

func TestDataOperationsMatchTheModel(t *testing.T) {
	seen := map[trivetpb.Code]int{}
	for seed := range uint64(3) {
		s := dataStore(t)
		for i := range buildStepKeys + 1 {
			do(t, s, putOp(fmt.Sprintf("u/4-%04d", i), "{}"))
		}
		m := &dataModel{items: map[string]modelValue{}, jobs: map[string]modelJob{}, indexes: map[string]trivetpb.SnapshotIndex_State{}}
		g := dataGenerator{rand.New(rand.NewPCG(seed, 7)), m, map[string]string{}}
		run := func(commands ...*trivetpb.Command) *trivetpb.Result {
			results := apply(t, s, &trivetpb.Entry{ClockMs: m.clock, Commands: commands})
			return results[len(results)-1]
		}
		for step := range 700 {
			m.clock += g.Uint64N(150)
			m.revision, m.written, m.enqueued = s.Revision(), map[string]bool{}, 0
			switch n := g.IntN(100); {
			case n < 8:
				m.expire()
				run(expire())
			case n < 14:
				name := oneOf(g.Rand, "email", "n")
				if state, exists := m.indexes[name]; !exists {
					m.build(name, trivetpb.SnapshotIndex_BUILDING)
					require.Nil(t, run(createIndex(modelIndexes[name])).Problem)
				} else if state == trivetpb.SnapshotIndex_FAILED || n == 13 {
					delete(m.indexes, name)
					require.True(t, run(dropIndex(name)).GetIndex().Changed)
				}
			case n < 15:
				s = restored(t, s)
			case n < 16: // a restore through the log restarts all TTLs
				require.Nil(t, run(uploadAll(1, snapshotOf(t, s).Bytes(), 1<<20)...).Problem)
				for key, v := range m.items {
					m.set(key, modelValue{v.text, v.ttl, m.clock + v.ttl})
				}
				for id, j := range m.jobs {
					m.setJob(id, j, j.state, j.ttl)
				}
			default:
				op, items, jobs := g.command(), maps.Clone(m.items), maps.Clone(m.jobs)
				code, want := m.op(op, g.receipts)
				if state, ok := m.indexes["email"]; ok && code == trivetpb.Code_OK && m.violated("email", state) {
					code = trivetpb.Code_BAD_REQUEST
				}
				if code != trivetpb.Code_OK {
					m.items, m.jobs, m.written = items, jobs, nil
				}
				result := run(opCommand(op))
				seen[result.Problem.Cause()]++
				require.Equal(t, code, result.Problem.GetCode(), "seed %d, step %d: %v: %v", seed, step, op, result)
				require.Equal(t, m.revision+cast.Bit(len(m.written) > 0), s.Revision(), "%v", op)
				var got []string
				for _, j := range result.GetReceive().GetJobs() {
					got, g.receipts[string(j.Id)] = append(got, fmt.Sprint(string(j.Id), string(j.Value), j.Attempt)), string(j.Receipt)
				}
				require.Equal(t, want, got)
			}
			m.requireEqual(t, s)
		}
	}
	for _, code := range []trivetpb.Code{trivetpb.Code_OUT_OF_BOUNDS, trivetpb.Code_NO_TTL, trivetpb.Code_NOT_A_DOCUMENT, trivetpb.Code_NOT_A_NUMBER,
		trivetpb.Code_JOB_LOST, trivetpb.Code_NOT_FOUND, trivetpb.Code_NOT_UNIQUE, trivetpb.Code_NOT_INDEXABLE} {
		require.Positive(t, seen[code], "%v never occurred", code)
	}
}
