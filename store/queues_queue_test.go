package store

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

func enqueueOp(queue, value string, delayMS uint64) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Enqueue{Enqueue: &trivetpb.EnqueueOp{Queue: []byte(queue), Value: []byte(value), DelayMs: delayMS}}}
}

func receiveOp(op *trivetpb.ReceiveOp) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Receive{Receive: op}}
}

func jobOp(action trivetpb.JobOp_Action, queue, id, receipt string) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Job{Job: &trivetpb.JobOp{Action: action, Queue: []byte(queue), Id: []byte(id), Receipt: []byte(receipt)}}}
}

func receiveJobs(t testing.TB, s *Store, limit, maxAttempts uint32) *trivetpb.ReceiveResult {
	return fine(t, s, 0, opCommand(receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q"), Limit: limit, MaxAttempts: maxAttempts}))).GetReceive()
}

func TestQueueStateReflectsJobKeysThatClientsWriteDirectly(t *testing.T) {
	s := dataStore(t)
	fine(t, s, 0, opCommand(putOp("queues/q/jobs/old", "")), opCommand(putOp("queues/q/jobs/"+strings.Repeat("x", maxJobIDBytes+1), "")), opCommand(putOp("queues/q", "")))
	require.Empty(t, receiveJobs(t, s, 1, 0).Jobs, "there is no payload")
	fine(t, s, 0, opCommand(putOp("queues/q/data/old", "v")), opCommand(putOp("queues/q/taken/old", "mark")), opCommand(addOp("queues/q/tries/old", 4)))
	require.Empty(t, receiveJobs(t, s, 1, 0).Jobs)
	fine(t, s, 0, opCommand(jobOp(trivetpb.JobOp_EXTEND, "q", "old", "mark")), opCommand(deleteOp("queues/q/taken/old")))
	require.EqualValues(t, 5, receiveJobs(t, restored(t, s), 1, 0).Jobs[0].Attempt)
	fine(t, s, 0, opCommand(enqueueOp("r", "", 1000)))
	infos, more := s.Queues("", 1)
	require.Equal(t, []any{[]QueueInfo{{Name: "q", Ready: 1}}, true}, []any{infos, more})
	fine(t, s, 0, opCommand(deleteRangeOp("queues/", "queues0")))
	infos, _ = s.Queues("", 9)
	require.Empty(t, infos)
}

func TestTxnCannotWriteAKeyOfAJobThatItAlsoEnqueues(t *testing.T) {
	s := dataStore(t)
	id := func(n int) string { return fmt.Sprintf("%016x-%016x", s.Revision()+1, n) }
	refused(t, s, 0, trivetpb.Code_DUPLICATE_KEY, opCommand(txnOp(enqueueOp("q", "", 0), putOp("queues/q/data/"+id(0), ""))))
	refused(t, s, 0, trivetpb.Code_DUPLICATE_KEY, opCommand(txnOp(enqueueOp("q", "", 0), deleteRangeOp("", ""))))
	refused(t, s, 0, trivetpb.Code_DUPLICATE_KEY, opCommand(txnOp(enqueueOp("q", "", 0), jobOp(trivetpb.JobOp_DELETE, "q", id(0), ""))))
	want := id(1)
	results := fine(t, s, 0, opCommand(txnOp(putOp("queues/q/tries/"+id(0), "9"), enqueueOp("q", "", 0)))).GetTxn().Results
	require.Equal(t, want, string(results[1].GetJob().Id), "an ID in use is skipped")
}

func TestJobsCanBeReceivedNackedAndAckedInAFullStore(t *testing.T) {
	s := dataStore(t)
	do(t, s, enqueueOp("q", "1", 0), enqueueOp("q", "2", 0))
	setQuota(t, s, s.Stats().Bytes)
	refused(t, s, 0, trivetpb.Code_QUOTA_EXCEEDED, opCommand(enqueueOp("q", "3", 0)))
	jobs := receiveJobs(t, s, 2, 0).Jobs
	nack := jobOp(trivetpb.JobOp_NACK, "q", string(jobs[1].Id), string(jobs[1].Receipt))
	nack.GetJob().DelayMs = 1000
	fine(t, s, 0, opCommand(nack))
	fine(t, s, 1000, expire())
	for _, j := range []*trivetpb.Job{jobs[0], receiveJobs(t, s, 1, 0).Jobs[0]} {
		fine(t, s, 0, opCommand(jobOp(trivetpb.JobOp_ACK, "q", string(j.Id), string(j.Receipt))))
	}
	require.Equal(t, []uint64{0, 0}, []uint64{s.Stats().Bytes, s.Stats().Leases})
}

func TestReceiveLimitsItsPayloadBytesAndDeadLetteredJobs(t *testing.T) {
	s := dataStore(t)
	for i := range MaxDeadPerReceive + 1 {
		id := fmt.Sprintf("0-%03d", i)
		do(t, s, putOp("queues/q/data/"+id, ""), putOp("queues/q/jobs/"+id, ""), addOp("queues/q/tries/"+id, 1))
	}
	for range 3 {
		do(t, s, enqueueOp("q", strings.Repeat("x", MaxReceiveBytes/2), 0))
	}
	first, second := receiveJobs(t, s, 9, 1), receiveJobs(t, s, 9, 1)
	require.Equal(t, []int{MaxDeadPerReceive, 0, 1, 2}, []int{int(first.Dead), len(first.Jobs), int(second.Dead), len(second.Jobs)})
}

func TestEnqueuedJobWakesOneAwaitReceiveCallerAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := dataStore(t)
		ctx, cancel := context.WithCancel(t.Context())
		var woken []int
		releases := make(chan func(uint64), MaxQueueWaiters)
		for i := range MaxQueueWaiters {
			go func() {
				if release, err := s.AwaitReceive(ctx, &trivetpb.ReceiveOp{Queue: []byte("q"), Ordered: i == 3}); err == nil {
					woken = append(woken, i)
					releases <- release
				}
			}()
			synctest.Wait()
		}
		_, err := s.AwaitReceive(ctx, &trivetpb.ReceiveOp{Queue: []byte("other")})
		require.ErrorContains(t, err, "overloaded")
		requireWoken := func(want ...int) {
			t.Helper()
			synctest.Wait()
			require.Equal(t, want, woken)
		}

		do(t, s, enqueueOp("q", "", 0))
		requireWoken(0)
		(<-releases)(0) // its proposal failed
		requireWoken(0, 1)
		(<-releases)(s.Revision() + 1) // the leader has responded, but this member lags
		requireWoken(0, 1)
		receiveJobs(t, s, 1, 0)
		requireWoken(0, 1)
		do(t, s, enqueueOp("q", "", 0))
		requireWoken(0, 1, 2)
		(<-releases)(s.Revision() + 1) // it got nothing, at a revision that does not change the queue
		do(t, s, putOp("other", ""))
		requireWoken(0, 1, 2, 4) // 3 is ordered, and a job is in flight

		cancel()
		(<-releases)(0)
		synctest.Wait()
		for len(releases) > 0 {
			(<-releases)(0)
		}
		require.Zero(t, s.JobWaiters())
		require.Empty(t, s.jobWaiters.lines)
	})
}

// fillWith applies operations until the quota refuses one, and returns how many it accepted.
func fillWith(t *testing.T, s *Store, op func(i int) *trivetpb.Op) int {
	for i := range 1000 {
		if p := apply(t, s, entryOf(0, op(i)))[0].Problem; p != nil {
			require.Equal(t, trivetpb.Code_QUOTA_EXCEEDED, p.Code)
			return i
		}
	}
	require.FailNow(t, "the quota refuses nothing")
	return 0
}

func TestQuotaFitsTheSameNumberOfJobsAfterAnUpgrade(t *testing.T) {
	backlog := func(level uint64) (jobs int, bytes uint64) {
		s := storeAt(t, level)
		setQuota(t, s, 20_000)
		require.Equal(t, level, s.Level())
		return fillWith(t, s, func(int) *trivetpb.Op { return enqueueOp("q", "1", 0) }), s.Stats().Bytes
	}
	require.Equal(t, fmt.Sprint(backlog(levels.Data)), fmt.Sprint(backlog(Level)))
}

func TestNackedJobsDoNotReduceTheQuotaAvailableToOtherWrites(t *testing.T) {
	const jobs = 40
	put := func(i int) *trivetpb.Op { return putOp(fmt.Sprint("k", i), "") }
	room := func(level uint64, otherTTLs int, fail bool) int {
		s := storeAt(t, level)
		setQuota(t, s, 20_000)
		for range jobs {
			do(t, s, enqueueOp("q", "1", 0))
		}
		for i := 0; fail && i < jobs; i++ {
			j := do(t, s, receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q")})).GetReceive().Jobs[0]
			nack := jobOp(trivetpb.JobOp_NACK, "q", string(j.Id), string(j.Receipt))
			nack.GetJob().DelayMs = 5000
			do(t, s, nack)
		}
		refused(t, s, 0, trivetpb.Code_KEY_NOT_FOUND, opCommand(txnOp(deleteRangeOp("", ""), touchOp("missing"))))
		require.Equal(t, s.state.totals, restored(t, s).state.totals)
		s.state.totals.ttls += otherTTLs
		return fillWith(t, s, put)
	}
	for _, otherTTLs := range []int{0, ledger.MaxLeases} {
		require.Equal(t, room(levels.Data, otherTTLs, false), room(Level, otherTTLs, true))
		require.Zero(t, room(levels.Data, otherTTLs, true), "old entries replay as before")
	}
}

func TestAttemptCounterKeysWithoutAJobCountTowardTheQuota(t *testing.T) {
	s := storeAt(t, Level)
	setQuota(t, s, 20_000)
	fillWith(t, s, func(i int) *trivetpb.Op { return putOp(fmt.Sprint("queues/q/tries/", i), "1") })
	require.LessOrEqual(t, s.Stats().Bytes, uint64(20_000))
}
