package store

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// queueModel extends dataModel's queue to levels.Groups and levels.QueueControl. It scans a list of jobs in commit order.
type queueModel struct {
	*rand.Rand
	t     *testing.T
	s     *Store
	clock uint64
	jobs  []*groupedJob
	// turns numbers the moments at which jobs become ready.
	turns int
	// control is set from levels.QueueControl.
	control, paused bool
	retentionMS     uint64
}

type groupedJob struct {
	// state is scheduled, blocked, ready, taken, backoff, dead, deleted (but holding its group) or gone.
	id, group, unique, state, receipt, err string
	tries, deadline                        uint64
	// joined is the turn at which the job joined its group.
	turn, joined int
	// last is set during a last attempt that other jobs wait for.
	last bool
	// canceled is set if the job was replaced or deleted by its unique key during its attempt.
	canceled bool
}

func itemsOf[T any](s *btrees.Items[T]) []T {
	if s == nil {
		return nil
	}
	return btrees.OfItems(s).Items()
}

func (r *rankedJobs) items() []rankedJob[uint64] { return itemsOf(r.tree) }

func (q *queue) dump() (all []string) {
	all = append(all, fmt.Sprint(btrees.Of(&q.ready.fresh).KeyValues()), fmt.Sprint(btrees.Of(&q.ready.retried).KeyValues()), fmt.Sprint(q.ready.byRevision.items()))
	for class := range retryClasses {
		all = append(all, fmt.Sprint(q.ready.retries[class].items()))
	}
	if btrees.Of(&q.groups.byID).Len() > 0 {
		all = append(all, fmt.Sprint(btrees.Of(&q.groups.byID).Values(), btrees.OfItems(q.groups.lines).Items()))
	}
	return append(all, fmt.Sprint(q.groups.blocked.items(), itemsOf(q.unique.unstarted.sorted), itemsOf(q.unique.retrying.sorted), itemsOf(q.unique.running.sorted), itemsOf(q.unique.canceled.sorted), q.dead.sorted.items(), q.paused, q.retentionMS))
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
	blocked := m.in("blocked")
	if m.control {
		slices.SortStableFunc(blocked, func(j, k *groupedJob) int { return j.joined - k.joined })
	}
	for _, j := range blocked {
		if j.group == "" || !slices.ContainsFunc(m.in("ready", "taken", "backoff", "deleted"), func(k *groupedJob) bool { return k.group == j.group }) {
			j.state, j.turn = "ready", m.turns
		}
	}
}

func (m *queueModel) release(j *groupedJob) {
	if j.canceled {
		j.state = "gone"
	} else if j.state = "ready"; j.tries > 1 {
		j.turn = m.turns
	}
}

func (m *queueModel) bury(j *groupedJob) {
	if j.state, j.deadline = "dead", ledger.Never; m.retentionMS != 0 {
		j.deadline = m.clock + m.retentionMS
	}
}

// remove follows the deletion of a job by someone other than its worker.
func (m *queueModel) remove(j *groupedJob) {
	if j.state == "taken" && j.group != "" && m.control {
		j.state, j.err, j.deadline = "deleted", "", m.clock+1000
	} else {
		j.state = "gone"
	}
}

// commit runs ops twice: first in a transaction that fails at its end.
func (m *queueModel) commit(ops ...*trivetpb.Op) []*trivetpb.Result {
	refused(m.t, m.s, 0, trivetpb.Code_KEY_NOT_FOUND, opCommand(txnOp(append(ops, touchOp("missing"))...)))
	requireDerivedSound(m.t, m.s.state)
	return fine(m.t, m.s, m.clock, opCommand(txnOp(ops...))).GetTxn().Results
}

func (m *queueModel) enqueue(with ...*trivetpb.Op) {
	j, delay := &groupedJob{group: oneOf(m.Rand, "", "a", "a", "b"), state: "blocked", joined: m.turns}, oneOf[uint64](m.Rand, 0, 0, 0, 1000)
	if delay > 0 {
		j.state, j.deadline = "scheduled", m.clock+delay
	}
	op := groupOp(j.group, "", delay)
	if m.control {
		j.unique = oneOf(m.Rand, "", "", "x", "y")
		op.GetEnqueue().Unique = []byte(j.unique)
	}
	op.GetEnqueue().Replace = j.unique != "" && m.s.Level() >= levels.Checks && m.IntN(3) == 0
	got := m.commit(append([]*trivetpb.Op{op}, with...)...)[0].GetJob()
	if j.id = string(got.Id); op.GetEnqueue().Replace {
		m.deletedByKey(j.unique, got)
	}
	for _, k := range m.in("scheduled", "blocked", "ready", "backoff") {
		if j.unique != "" && k.unique == j.unique && k.tries == 0 {
			require.Equal(m.t, []any{true, k.id}, []any{got.Merged, j.id})
			return
		}
	}
	require.False(m.t, got.Merged)
	m.jobs = append(m.jobs, j)
}

func deleteUniqueOp(key string) *trivetpb.Op {
	op := jobOp(trivetpb.JobOp_DELETE, "q", "", "")
	op.GetJob().Unique = []byte(key)
	return op
}

// deletedByKey follows the deletion of the waiting jobs with a unique key.
func (m *queueModel) deletedByKey(key string, got *trivetpb.JobResult) {
	other := func(j *groupedJob) bool { return j.unique != key }
	waiting := slices.DeleteFunc(m.in("scheduled", "blocked", "ready", "backoff"), other)
	require.Equal(m.t, []bool{len(waiting) > 0, len(slices.DeleteFunc(m.in("taken"), other)) > 0}, []bool{got.Deleted, got.Running})
	for _, j := range waiting {
		j.state = "gone"
	}
	for _, j := range slices.DeleteFunc(m.in("taken"), other) {
		j.canceled = m.s.Level() >= levels.Cancel
	}
}

func (m *queueModel) receive() {
	op := &trivetpb.ReceiveOp{Queue: []byte("q"), Limit: 1 + m.Uint32N(3), VisibilityMs: 1000, MaxAttempts: oneOf[uint32](m.Rand, 2, 4, 4), Ordered: m.IntN(5) == 0}
	op.SkipSuspects = m.control && m.IntN(3) == 0
	suspect := func(j *groupedJob) bool {
		return j.err == timedOut && (j.tries >= 2 || j.tries+1 == uint64(op.MaxAttempts))
	}
	wanted := func() []*groupedJob {
		return slices.DeleteFunc(m.in("ready"), func(j *groupedJob) bool { return op.SkipSuspects && !op.Ordered && suspect(j) })
	}
	stop := m.paused || op.Ordered && len(m.in("taken", "scheduled", "backoff", "deleted")) > 0
	require.Equal(m.t, !stop && len(wanted()) > 0, m.s.CanReceive(op))
	got, n := fine(m.t, m.s, m.clock, opCommand(receiveOp(op))).GetReceive().Jobs, 0
	for received := m.clock; !stop && n < int(op.Limit) && len(wanted()) > 0; {
		ready := wanted()
		j, fresh := ready[0], slices.IndexFunc(ready, func(j *groupedJob) bool { return j.tries == 0 })
		for i, k := range ready {
			if !op.Ordered && (k.tries > 0 || i == fresh) && k.turn < j.turn {
				j = k
			}
		}
		if j.tries >= uint64(op.MaxAttempts) {
			if m.bury(j); j.deadline != ledger.Never {
				j.deadline = received + m.retentionMS
			}
			m.unblock()
			continue
		}
		last := j.tries+1 == uint64(op.MaxAttempts)
		if stop = suspect(j) || !m.control && (j.tries >= 2 || last); stop && n > 0 {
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
	case j.canceled:
		j.state = "gone"
	case n.Dead, j.last && n.DelayMs > 0:
		m.bury(j)
	case n.DelayMs > 0:
		j.state, j.deadline = "backoff", m.clock+n.DelayMs
	default:
		m.release(j)
	}
}

func (m *queueModel) expire() {
	fine(m.t, m.s, m.clock, expire())
	timed := m.in("taken", "scheduled", "backoff", "dead", "deleted")
	slices.SortFunc(timed, func(j, k *groupedJob) int { return cmp.Compare(j.deadline, k.deadline) })
	for _, j := range timed {
		switch m.turns++; {
		case j.deadline > m.clock:
		case j.state == "taken":
			j.err = timedOut
			m.release(j)
			m.unblock()
		case j.state == "backoff":
			j.state, j.turn = "ready", m.turns
		case j.state == "scheduled":
			if j.state = "blocked"; m.control {
				j.joined = m.turns
			}
			m.unblock()
		default:
			j.state = "gone"
			m.unblock()
		}
	}
}

// change acts on one job, with operations or, like a released worker, by key.
func (m *queueModel) change(j *groupedJob) {
	switch n := m.IntN(8); {
	case j.state == "deleted" && m.s.Level() >= levels.JobEnds:
		ack := jobOp(trivetpb.JobOp_ACK, "q", j.id, j.receipt)
		for _, op := range []*trivetpb.Op{txnOp(ack), jobOp(trivetpb.JobOp_ACK, "q", j.id, "other"), jobOp(trivetpb.JobOp_EXTEND, "q", j.id, j.receipt)} {
			refused(m.t, m.s, 0, trivetpb.Code_JOB_LOST, opCommand(op))
		}
		m.requireEqual()
		r := at(m.t, m.s, m.clock, opCommand(ack))
		want := trivetpb.Code_JOB_LOST
		if m.s.Level() >= levels.CleanRefusals {
			want = trivetpb.Code_OK
		}
		require.Equal(m.t, want, r.Problem.GetCode())
		require.Equal(m.t, m.s.Revision(), r.Revision)
		j.state = "gone"
	case j.state == "deleted":
		refused(m.t, m.s, 0, trivetpb.Code_JOB_LOST, opCommand(jobOp(oneOf(m.Rand, trivetpb.JobOp_ACK, trivetpb.JobOp_EXTEND), "q", j.id, j.receipt)))
		refused(m.t, m.s, 0, trivetpb.Code_NOT_FOUND, opCommand(jobOp(trivetpb.JobOp_DELETE, "q", j.id, "")))
		m.commit(jobOp(trivetpb.JobOp_NACK, "q", j.id, j.receipt))
		j.state = "gone"
	case m.s.Level() >= levels.Checks && m.IntN(8) == 0:
		key := cmp.Or(j.unique, "x")
		m.deletedByKey(key, m.commit(deleteUniqueOp(key))[0].GetJob())
	case m.control && m.IntN(6) == 0:
		m.edit(j)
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
		if j.state == "scheduled" && m.control {
			j.joined = m.turns
		}
		j.state, j.turn, j.tries, j.err = map[bool]string{true: "ready", false: "blocked"}[j.state == "backoff"], m.turns, 0, ""
	}
}

// edit deletes a job, or one of its keys as an operator might.
func (m *queueModel) edit(j *groupedJob) {
	switch n := m.IntN(3); {
	case n == 0:
		m.commit(deleteOp(j.key("data")))
	case n == 1, j.state == "taken":
		m.commit(jobOp(trivetpb.JobOp_DELETE, "q", j.id, ""))
	case j.state == "blocked":
		if j.group, j.joined = oneOf(m.Rand, "", "a", "b"), m.turns; j.group == "" {
			m.commit(deleteOp(j.key("group")))
		} else {
			m.commit(putOp(j.key("group"), j.group))
		}
		return
	default:
		m.commit(deleteOp(j.key(map[string]string{"ready": "jobs", "scheduled": "delayed", "backoff": "delayed", "dead": "dead"}[j.state])))
	}
	m.remove(j)
}

func settingOp(action trivetpb.JobOp_Action, retentionMS uint64) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Job{Job: &trivetpb.JobOp{Action: action, Queue: []byte("q"), RetentionMs: retentionMS}}}
}

func (m *queueModel) configure() {
	if m.IntN(2) == 0 {
		m.paused = m.IntN(4) == 0
		m.commit(settingOp(map[bool]trivetpb.JobOp_Action{true: trivetpb.JobOp_PAUSE, false: trivetpb.JobOp_RESUME}[m.paused], 0))
		return
	}
	m.expire()
	m.unblock()
	before := m.retentionMS
	m.retentionMS = oneOf[uint64](m.Rand, 0, 2000, 5000)
	m.commit(settingOp(trivetpb.JobOp_RETAIN, m.retentionMS))
	for m.s.state.hasSteps() {
		fine(m.t, m.s, m.clock, expire())
	}
	for _, j := range m.in("dead") {
		if m.retentionMS != before {
			m.bury(j)
		}
	}
}

// requireReadable checks what Job and JobIDs report.
func (m *queueModel) requireReadable() {
	for state, in := range map[JobState][]string{
		JobReady: {"ready"}, JobInFlight: {"taken", "deleted"}, JobDelayed: {"scheduled", "backoff"}, JobBlocked: {"blocked"}, JobDead: {"dead"},
	} {
		after := ""
		for _, j := range m.in(in...) {
			ids, err := m.s.JobIDs("q", state, after, 1)
			require.NoError(m.t, err)
			require.Equal(m.t, []string{j.id}, ids)
			after = j.id
			got, _, ok := m.s.Job("q", j.id)
			if require.Equal(m.t, j.state != "deleted", ok); ok {
				require.Equal(m.t, []any{state, j.group, j.unique, j.err, j.tries}, []any{got.State, string(got.Group), string(got.Unique), string(got.Error), got.Attempts})
			}
		}
		ids, _ := m.s.JobIDs("q", state, after, 1)
		require.Empty(m.t, ids)
	}
}

func (m *queueModel) requireEqual() {
	count := func(states ...string) uint64 { return uint64(len(m.in(states...))) }
	info, _ := m.s.Queue("q")
	want := QueueInfo{
		Name: "q", Ready: count("ready"), InFlight: count("taken", "deleted"), Delayed: count("scheduled", "backoff"), Dead: count("dead"), Blocked: count("blocked"),
		Paused: m.paused, RetentionMS: m.retentionMS,
	}
	if m.control && want.Blocked > 0 {
		want.BlockedGroup = slices.MinFunc(m.in("blocked"), func(j, k *groupedJob) int { return j.joined - k.joined }).group
	}
	require.Equal(m.t, want, info)
	m.requireReadable()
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
		require.Equal(m.t, j.state == "ready" || j.state == "taken" && !j.canceled, st.hasPart(stored, partJob), "what released workers see of %+v", j)
	}
	requireDerivedSound(m.t, st)
}

func TestJobGroupsAndAttemptsMatchTheQueueModel(t *testing.T) {
	longtest.Skip(t)
	for seed := range uint64(8) {
		m := &queueModel{Rand: rand.New(rand.NewPCG(seed, 8)), t: t, s: storeAt(t, levels.Groups)}
		setQuota(t, m.s, 0) // for its short history
		for step := range 1000 {
			// The first two seeds stay at levels.Groups.
			if seed >= 2 && step == 100 {
				apply(t, m.s, levelEntry(levels.QueueControl))
				m.control = true
			}
			if seed >= 4 && step == 100 {
				apply(t, m.s, levelEntry(levels.Checks))
			}
			if seed >= 5 && step == 200 {
				apply(t, m.s, levelEntry(Level))
			}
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
			case n < 56 && m.control:
				m.configure()
			default:
				m.change(oneOf(m.Rand, append(m.in("taken"), m.jobs...)...))
			}
			m.unblock()
			if m.requireEqual(); seed == 3 {
				m.s = restored(t, m.s)
				m.requireEqual()
			}
			m.jobs = slices.DeleteFunc(m.jobs, func(j *groupedJob) bool { return j.state == "gone" })
		}
	}
}
