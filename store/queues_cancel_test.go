package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func uniqueOp(key, group, value string, replace bool) *trivetpb.Op {
	op := groupOp(group, value, 0)
	op.GetEnqueue().Unique, op.GetEnqueue().Replace = []byte(key), replace
	return op
}

func receiveAll(t *testing.T, s *Store, clock uint64) []*trivetpb.Job {
	return fine(t, s, clock, opCommand(receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q"), Limit: 10, VisibilityMs: 1000}))).GetReceive().Jobs
}

func nackOp(j *trivetpb.Job, delayMS uint64, dead, refund bool) *trivetpb.Op {
	op := jobOp(trivetpb.JobOp_NACK, "q", string(j.Id), string(j.Receipt))
	n := op.GetJob()
	n.DelayMs, n.Dead, n.Refund, n.Error = delayMS, dead, refund, []byte("failed")
	return op
}

func TestACanceledJobIsDeletedHoweverItsAttemptEnds(t *testing.T) {
	nack := func(delayMS uint64, dead, refund bool) func(*trivetpb.Job) *trivetpb.Command {
		return func(j *trivetpb.Job) *trivetpb.Command { return opCommand(nackOp(j, delayMS, dead, refund)) }
	}
	for name, end := range map[string]func(*trivetpb.Job) *trivetpb.Command{
		"nack": nack(0, false, false), "delay": nack(1000, false, false), "dead": nack(0, true, false), "refund": nack(0, false, true),
		"timeout": func(*trivetpb.Job) *trivetpb.Command { return expire() },
		"ack": func(j *trivetpb.Job) *trivetpb.Command {
			return opCommand(jobOp(trivetpb.JobOp_ACK, "q", string(j.Id), string(j.Receipt)))
		},
	} {
		for _, group := range []string{"", "g"} {
			t.Run(name+"/"+group, func(t *testing.T) {
				s := storeAt(t, Level)
				do(t, s, uniqueOp("u", group, "old", false))
				old := receiveAll(t, s, 0)[0]
				for range 2 {
					require.True(t, fine(t, s, 0, opCommand(deleteUniqueOp("u"))).GetJob().Running)
				}
				s = restored(t, s)
				fine(t, s, 0, uploadAll(1, snapshotOf(t, s).Bytes(), 1<<20)...)
				refused(t, s, 0, trivetpb.Code_NOT_FOUND, opCommand(jobOp(trivetpb.JobOp_RETRY, "q", string(old.Id), "")))
				do(t, s, jobOp(trivetpb.JobOp_EXTEND, "q", string(old.Id), string(old.Receipt)))
				require.False(t, fine(t, s, 0, opCommand(uniqueOp("u", group, "new", false))).GetJob().Merged)

				fine(t, s, 5000, end(old))
				require.False(t, (&applier{state: s.state}).inUse(job{"q", string(old.Id)}))
				jobs := receiveAll(t, s, 5000)
				require.Len(t, jobs, 1)
				require.Equal(t, "new", string(jobs[0].Value))
				requireDerivedSound(t, s.state)
			})
		}
	}
}

func TestAFullStoreCancelsAJob(t *testing.T) {
	s := storeAt(t, Level)
	do(t, s, uniqueOp("u", "", "old", false))
	old := receiveAll(t, s, 0)[0]
	setQuota(t, s, 1)
	fine(t, s, 0, opCommand(deleteUniqueOp("u")), opCommand(nackOp(old, 0, false, false)))
	require.Zero(t, s.Stats().Keys)
}

func TestJobsAreNotCanceledBelowTheirLevel(t *testing.T) {
	s := storeAt(t, levels.Cancel-1)
	refused(t, s, 0, trivetpb.Code_DUPLICATE_KEY, opCommand(txnOp(uniqueOp("u", "", "", false), deleteUniqueOp("u"))))
	do(t, s, uniqueOp("u", "", "old", false))
	old := receiveAll(t, s, 0)[0]
	before := s.Revision()
	require.True(t, fine(t, s, 0, opCommand(deleteUniqueOp("u"))).GetJob().Running)
	require.Equal(t, before, s.Revision())
	do(t, s, nackOp(old, 0, false, false))
	require.Len(t, receiveAll(t, s, 0), 1)
}

// describeJobs returns the results of operations on unique keys, and the jobs that are left. It names jobs by their
// payloads, because their IDs depend on the revision.
func describeJobs(t *testing.T, s *Store, names map[string]string, ops []*trivetpb.Op, results []*trivetpb.Result) (all []string) {
	for i, r := range results {
		got := r.GetJob()
		if e := ops[i].GetEnqueue(); e != nil && !got.Merged {
			require.NotContains(t, names, string(got.Id))
			names[string(got.Id)] = string(e.Value)
		}
		all = append(all, fmt.Sprint(names[string(got.Id)], got.Merged, got.Deleted, got.Running))
	}
	var left []string
	for id, name := range names {
		if info, _, ok := s.Job("q", id); ok {
			left = append(left, fmt.Sprint(name, info.State, info.Attempts, s.state.canceled(job{"q", id})))
		} else {
			require.False(t, (&applier{state: s.state}).inUse(job{"q", id}), "keys are left behind")
		}
	}
	requireDerivedSound(t, s.state)
	slices.Sort(left)
	return append(all, left...)
}

// nestRandomly wraps runs of operations in transactions, whose other branches delete the unique keys.
func nestRandomly(r *rand.Rand, ops []*trivetpb.Op) *trivetpb.Op {
	if from, n := r.IntN(len(ops)), 1+r.IntN(3); from+n < len(ops) {
		ops = slices.Concat(ops[:from], []*trivetpb.Op{nestRandomly(r, ops[from:from+n])}, ops[from+n:])
	}
	op := txnOp(ops...)
	txn := op.GetTxn()
	if txn.Else = []*trivetpb.Op{deleteUniqueOp("x"), deleteUniqueOp("y")}; r.IntN(2) == 0 {
		txn.If, txn.Then, txn.Else = []*trivetpb.Compare{{Key: []byte("missing"), Number: 1}}, txn.Else, txn.Then
	}
	return op
}

func leafResults(r *trivetpb.Result) (leaves []*trivetpb.Result) {
	if r.GetTxn() == nil {
		return []*trivetpb.Result{r}
	}
	for _, inner := range r.GetTxn().Results {
		leaves = append(leaves, leafResults(inner)...)
	}
	return leaves
}

func TestOperationsOnUniqueKeysActInATransactionAsInSequence(t *testing.T) {
	r := rand.New(rand.NewPCG(13, 1))
	for range longtest.Size(200, 1500) {
		together, apart, group := storeAt(t, Level), storeAt(t, Level), oneOf(r, "", "g")
		both := func(op *trivetpb.Op) *trivetpb.Result {
			fine(t, together, 0, opCommand(op))
			return fine(t, apart, 0, opCommand(op))
		}
		both(uniqueOp("x", group, "first", false))
		first := both(receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q")})).GetReceive().Jobs[0]
		onFirst := oneOf(r, nackOp(first, 0, false, false), nackOp(first, 1000, false, true), nackOp(first, 0, true, false),
			jobOp(trivetpb.JobOp_ACK, "q", string(first.Id), string(first.Receipt)), jobOp(trivetpb.JobOp_EXTEND, "q", string(first.Id), string(first.Receipt)))
		if r.IntN(4) == 0 {
			both(nackOp(first, 0, true, false))
			onFirst = jobOp(trivetpb.JobOp_RETRY, "q", string(first.Id), "")
		}
		ops := []*trivetpb.Op{onFirst}
		for i := range 1 + r.IntN(5) {
			key := oneOf(r, "x", "x", "y")
			ops = append(ops, oneOf(r, deleteUniqueOp(key), uniqueOp(key, "", fmt.Sprint("job", i), false), uniqueOp(key, "", fmt.Sprint("job", i), true)))
		}
		r.Shuffle(len(ops), func(i, j int) { ops[i], ops[j] = ops[j], ops[i] })
		var want []*trivetpb.Result
		for _, op := range ops {
			want = append(want, fine(t, apart, 0, opCommand(op)))
		}
		got := leafResults(fine(t, together, 0, opCommand(nestRandomly(r, ops))))
		require.Equal(t,
			describeJobs(t, apart, map[string]string{string(first.Id): "first"}, ops, want),
			describeJobs(t, together, map[string]string{string(first.Id): "first"}, ops, got), "%v", ops)
	}
}

// A transaction that writes nothing takes no revision, which is what makes IDs differ.
func TestTheIDOfAnUnwrittenJobIsNotGivenToAnother(t *testing.T) {
	s := storeAt(t, Level)
	results := leafResults(fine(t, s, 0, opCommand(txnOp(uniqueOp("u", "", "", false), deleteUniqueOp("u")))))
	do(t, s, uniqueOp("other", "", "", false))
	refused(t, s, 0, trivetpb.Code_NOT_FOUND, opCommand(jobOp(trivetpb.JobOp_DELETE, "q", string(results[0].GetJob().Id), "")))
}

func TestAJobDeletedInFlightCanBeRetriedOnceItsPayloadIsBack(t *testing.T) {
	for _, level := range []uint64{levels.Cancel - 1, Level} {
		s := storeAt(t, level)
		do(t, s, groupOp("g", "payload", 0))
		id := string(receiveAll(t, s, 0)[0].Id)
		do(t, s, jobOp(trivetpb.JobOp_DELETE, "q", id, ""))
		do(t, s, putOp("queues/q/data/"+id, "payload"))
		fine(t, s, 0, opCommand(jobOp(trivetpb.JobOp_RETRY, "q", id, "")))
		require.Len(t, receiveAll(t, s, 0), 1)
	}
}
