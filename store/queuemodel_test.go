package store

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/trivetpb"
)

// queueModel extends dataModel's queue to LevelGroups. It scans a list of jobs in commit order.
type queueModel struct {
	*rand.Rand
	t     *testing.T
	s     *Store
	clock uint64
	jobs  []*groupedJob
	// turns numbers the moments at which jobs become ready.
	turns int
}

type groupedJob struct {
	// state is scheduled, blocked, ready, taken, backoff, dead or gone.
	id, group, state, receipt, err string
	tries, deadline                uint64
	turn                           int
	// last is set during a last attempt that other jobs wait for.
	last bool
}

func (q *queue) dump() (all []string) {
	if q.ready.len() > 0 {
		all = append(all, fmt.Sprint(q.ready.fresh.KeyValues()), fmt.Sprint(q.ready.retried.KeyValues()), fmt.Sprint(q.ready.byRevision.Items(), q.ready.retriesByRevision.Items()))
	}
	if q.groups.byID.Len() > 0 {
		all = append(all, fmt.Sprint(q.groups.byID.Values(), q.groups.lines.Items()))
	}
	return append(all, fmt.Sprint(q.groups.blocked))
}

func groupOp(group, value string, delayMS uint64) *trivetpb.Op {
	op := enqueueOp("q", value, delayMS)
	op.GetEnqueue().Group = []byte(group)
	return op
}

func (j *groupedJob) key(part string) string { return "queues/q/" + part + "/" + j.id }

func (m *queueModel) in(states ...string) []*groupedJob {
	return slices.DeleteFunc(slices.Clone(m.jobs), func(j *groupedJob) bool { return !slices.Contains(states, j.state) })
}

func (m *queueModel) unblock() {
	for _, j := range m.in("blocked") {
		if j.group == "" || !slices.ContainsFunc(m.in("ready", "taken", "backoff"), func(k *groupedJob) bool { return k.group == j.group }) {
			j.state, j.turn = "ready", m.turns
		}
	}
}

func (m *queueModel) release(j *groupedJob) {
	if j.state = "ready"; j.tries > 1 {
		j.turn = m.turns
	}
}

// commit runs ops twice: first in a transaction that fails at its end.
func (m *queueModel) commit(ops ...*trivetpb.Op) []*trivetpb.Result {
	refused(m.t, m.s, 0, trivetpb.Code_KEY_NOT_FOUND, opCommand(txnOp(append(ops, touchOp("missing"))...)))
	requireDerivedSound(m.t, m.s.state)
	return fine(m.t, m.s, m.clock, opCommand(txnOp(ops...))).GetTxn().Results
}

func (m *queueModel) enqueue(with ...*trivetpb.Op) {
	j, delay := &groupedJob{group: oneOf(m.Rand, "", "a", "a", "b"), state: "blocked"}, oneOf[uint64](m.Rand, 0, 0, 0, 1000)
	if delay > 0 {
		j.state, j.deadline = "scheduled", m.clock+delay
	}
	j.id = string(m.commit(append([]*trivetpb.Op{groupOp(j.group, "", delay)}, with...)...)[0].GetJob().Id)
	m.jobs = append(m.jobs, j)
}

func (m *queueModel) receive() {
	op := &trivetpb.ReceiveOp{Queue: []byte("q"), Limit: 1 + m.Uint32N(3), VisibilityMs: 1000, MaxAttempts: oneOf[uint32](m.Rand, 2, 4, 4), Ordered: m.IntN(5) == 0}
	got, n := fine(m.t, m.s, m.clock, opCommand(receiveOp(op))).GetReceive().Jobs, 0
	for stop := op.Ordered && len(m.in("taken", "scheduled", "backoff")) > 0; !stop && n < int(op.Limit) && len(m.in("ready")) > 0; {
		ready := m.in("ready")
		j, fresh := ready[0], slices.IndexFunc(ready, func(j *groupedJob) bool { return j.tries == 0 })
		for i, k := range ready {
			if !op.Ordered && (k.tries > 0 || i == fresh) && k.turn < j.turn {
				j = k
			}
		}
		if j.tries >= uint64(op.MaxAttempts) {
			j.state = "dead"
			m.unblock()
			continue
		}
		last := j.tries+1 == uint64(op.MaxAttempts)
		if stop = j.tries >= 2 || last; stop && n > 0 {
			break
		}
		j.tries, j.last = j.tries+1, last && (op.Ordered || j.group != "")
		require.Greater(m.t, len(got), n)
		require.Equal(m.t, []any{j.id, j.group, j.tries, stop && j.err == timedOut}, []any{string(got[n].Id), string(got[n].Group), got[n].Attempt, got[n].Suspect})
		// Each job gets its own deadline, which decides the order of expiry.
		m.clock++
		j.state, j.receipt, j.deadline = "taken", string(got[n].Receipt), m.clock+1000
		m.commit(jobOp(trivetpb.JobOp_EXTEND, "q", j.id, j.receipt))
		n++
	}
	require.Len(m.t, got, n)
}

func (m *queueModel) nack(j *groupedJob) {
	op := jobOp(trivetpb.JobOp_NACK, "q", j.id, j.receipt)
	n, text := op.GetJob(), oneOf(m.Rand, "", "boom")
	if n.Error, n.Dead = []byte(text), m.IntN(6) == 0; !n.Dead {
		n.Refund, n.DelayMs = m.IntN(4) == 0, oneOf[uint64](m.Rand, 0, 1000)
	}
	m.commit(op)
	if n.Refund {
		j.tries, j.last, text = j.tries-1, false, cmp.Or(text, j.err)
	}
	switch j.err = text; {
	case n.Dead, j.last && n.DelayMs > 0:
		j.state = "dead"
	case n.DelayMs > 0:
		j.state, j.deadline = "backoff", m.clock+n.DelayMs
	default:
		m.release(j)
	}
}

func (m *queueModel) expire() {
	fine(m.t, m.s, m.clock, expire())
	timed := m.in("taken", "scheduled", "backoff")
	slices.SortFunc(timed, func(j, k *groupedJob) int { return cmp.Compare(j.deadline, k.deadline) })
	for _, j := range timed {
		switch m.turns++; {
		case j.deadline > m.clock:
		case j.state == "taken":
			j.err = timedOut
			m.release(j)
		case j.state == "backoff":
			j.state, j.turn = "ready", m.turns
		default:
			j.state = "blocked"
			m.unblock()
		}
	}
}

// change acts on one job, with operations or, like a released worker, by key.
func (m *queueModel) change(j *groupedJob) {
	switch n := m.IntN(8); {
	case j.state == "taken" && n < 4:
		m.nack(j)
	case j.state == "taken" && n == 4:
		m.enqueue(jobOp(trivetpb.JobOp_ACK, "q", j.id, j.receipt))
		j.state = "gone"
	case j.state == "taken" && n == 5:
		m.commit(deleteOp(j.key("taken")))
		m.release(j)
	case j.state == "taken":
		m.commit(deleteOp(j.key("data")), deleteOp(j.key("jobs")), deleteOp(j.key("taken")), deleteOp(j.key("tries")))
		j.state = "gone"
	case n < 2:
		m.commit(jobOp(trivetpb.JobOp_DELETE, "q", j.id, ""))
		j.state = "gone"
	case j.state == "ready":
		m.commit(ttlPut(j.key("taken"), "mark", 1000), addOp(j.key("tries"), 1))
		j.state, j.receipt, j.deadline, j.tries, j.last = "taken", "mark", m.clock+1000, j.tries+1, false
	case j.state == "blocked":
		refused(m.t, m.s, 0, trivetpb.Code_NOT_FOUND, opCommand(jobOp(trivetpb.JobOp_RETRY, "q", j.id, "")))
	case j.state != "dead" && n < 5:
		m.commit(ttlPut(j.key("delayed"), "", 1000))
		j.deadline = m.clock + 1000
	default:
		m.commit(jobOp(trivetpb.JobOp_RETRY, "q", j.id, ""))
		j.state, j.turn, j.tries, j.err = map[bool]string{true: "ready", false: "blocked"}[j.state == "backoff"], m.turns, 0, ""
	}
}

func (m *queueModel) requireEqual() {
	count := func(states ...string) uint64 { return uint64(len(m.in(states...))) }
	info, _ := m.s.Queue("q")
	require.Equal(m.t, QueueInfo{"q", count("ready"), count("taken"), count("scheduled", "backoff"), count("dead"), count("blocked"), 0}, info)
	st := m.s.state
	for _, j := range m.jobs {
		stored, err := job{"q", j.id}, ""
		if j.state == "gone" {
			require.False(m.t, (&applier{state: st}).inUse(stored), "keys are left behind")
			continue
		}
		if st.hasPart(stored, partError) {
			err = string(st.jobChain(stored, partError).Newest().Bytes())
		}
		require.Equal(m.t, j.err, err)
		require.Equal(m.t, j.state == "ready" || j.state == "taken", st.hasPart(stored, partJob), "what released workers see of %+v", j)
	}
	requireDerivedSound(m.t, st)
}

func TestGroupsAndAttemptsMatchTheModel(t *testing.T) {
	for seed := range uint64(2) {
		m := &queueModel{Rand: rand.New(rand.NewPCG(seed, 8)), t: t, s: storeAt(t, LevelGroups)}
		setQuota(t, m.s, 0) // for its short history
		for range 1000 {
			m.clock += 1 + m.Uint64N(200)
			m.turns++
			switch n := m.IntN(100); {
			case n < 20 && len(m.jobs) < 12, len(m.jobs) == 0:
				m.enqueue()
			case n < 40:
				m.receive()
			case n < 50:
				m.expire()
			case n == 50:
				m.s = restored(t, m.s)
			case n == 51:
				m.expire()
				fine(t, m.s, m.clock, uploadAll(1, snapshotOf(t, m.s).Bytes(), 1<<20)...)
			default:
				m.change(oneOf(m.Rand, append(m.in("taken"), m.jobs...)...))
			}
			m.unblock()
			m.requireEqual()
			m.jobs = slices.DeleteFunc(m.jobs, func(j *groupedJob) bool { return j.state == "gone" })
		}
	}
}
