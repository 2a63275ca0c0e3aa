package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func nackOf(j *trivetpb.Job, text string) *trivetpb.Op {
	op := jobOp(trivetpb.JobOp_NACK, "q", string(j.Id), string(j.Receipt))
	op.GetJob().Error = []byte(text)
	return op
}

func TestJobGroupsAndRequeuingNackedJobsAtTheBackNeedLevelGroups(t *testing.T) {
	s := dataStore(t)
	refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(txnOp(groupOp("a", "", 0))))
	do(t, s, enqueueOp("q", "failing", 0), enqueueOp("q", "new", 0), putOp("queues/q/data/x", ""), putOp("queues/q/group/x", "mine"), deleteOp("queues/q/data/x"))
	for range 3 {
		j := receiveJobs(t, s, 1, 0).Jobs[0]
		require.Equal(t, "failing", string(j.Value))
		refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(nackOf(j, "boom")))
		do(t, s, nackOf(j, ""))
	}
	apply(t, s, levelEntry(levels.Groups))
	requireDerivedSound(t, s.state)
	do(t, s, nackOf(receiveJobs(t, s, 1, 0).Jobs[0], "boom"))
	require.Equal(t, "new", string(receiveJobs(t, s, 1, 0).Jobs[0].Value))
	require.True(t, s.state.hasPart(job{"q", "x"}, partGroup))
}

func TestDeletingAKeyOfAJobDoesNotBlockTheNextJobOfItsGroup(t *testing.T) {
	for _, part := range []string{"data", "jobs", "group"} {
		s := storeAt(t, levels.Groups)
		id := do(t, s, groupOp("a", "1", 0)).GetJob().Id
		do(t, s, groupOp("a", "2", 0), groupOp("a", "3", 0), deleteOp(fmt.Sprintf("queues/q/%s/%s", part, id)))
		jobs := receiveJobs(t, s, 9, 0).Jobs
		require.Equal(t, "2", string(jobs[len(jobs)-1].Value), part)
	}
}

func TestErrorTextsOfFailedJobsDoNotFillTheStore(t *testing.T) {
	for _, capped := range []bool{false, true} {
		s := storeAt(t, levels.Groups)
		if capped {
			fine(t, s, 0, &trivetpb.Command{Command: &trivetpb.Command_QuotaSet{QuotaSet: &trivetpb.QuotaSet{Prefix: []byte("queues/"), LimitBytes: 20_000}}})
		} else {
			setQuota(t, s, 40_000)
		}
		for range 50 {
			do(t, s, enqueueOp("q", "", 0))
		}
		jobs := receiveJobs(t, s, 50, 0).Jobs
		for _, j := range jobs {
			fine(t, s, 0, opCommand(nackOf(j, strings.Repeat("€", 1000))))
		}
		require.Equal(t, strings.Repeat("€", 341), string(s.state.jobChain(job{"q", string(jobs[0].Id)}, partError).Newest().Bytes()))
		require.Less(t, s.Stats().Bytes, uint64(48_000))
		fine(t, s, 0, opCommand(putOp("login", strings.Repeat("x", 2000))))
	}
}

func queueAfter(t testing.TB, s *Store, unixMS uint64, ops ...*trivetpb.Op) QueueInfo {
	entry := entryOf(0, ops...)
	entry.UnixMs = unixMS
	apply(t, s, entry)
	info, _ := s.Queue("q")
	return info
}

func withDatedJob(t testing.TB) *Store {
	s := storeAt(t, levels.Groups)
	queueAfter(t, s, 5000, enqueueOp("q", "", 0))
	return s
}

func TestAJobAgesFromWhenItBecameReady(t *testing.T) {
	s, later, take := withDatedJob(t), enqueueOp("q", "", 0), receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q")})
	later.GetEnqueue().RunAtMs = 20_000
	require.Equal(t, QueueInfo{Name: "q", Ready: 1, Delayed: 1, ReadySinceMS: 5000}, queueAfter(t, s, 9000, later))
	require.Equal(t, QueueInfo{Name: "q", Ready: 3, ReadySinceMS: 5000}, queueAfter(t, s, 20_000, later))
	s = restored(t, s)
	fine(t, s, 0, uploadAll(1, snapshotOf(t, s).Bytes(), 1<<20)...)
	require.EqualValues(t, 20_000, queueAfter(t, s, 30_000, take).ReadySinceMS)
	require.EqualValues(t, 10_000, queueAfter(t, s, 10_000, take).ReadySinceMS, "the clock stepped back")
	require.Zero(t, queueAfter(t, restored(t, s), 40_000, take).ReadySinceMS)
}

func TestJobAgeTableStaysSmallAndPrecise(t *testing.T) {
	const seconds = 5000
	var times readyTimes
	for i := range uint64(seconds) {
		times = times.with(i, i*1000)
	}
	require.Less(t, len(times.revisions), 400)
	for i := range uint64(seconds) {
		require.LessOrEqual(t, i*1000-times.at(i), (seconds-i)*1000/readyPrecision)
	}
}

// BenchmarkGroups enqueues, receives and acknowledges a job behind a backlog.
func BenchmarkGroups(b *testing.B) {
	for _, c := range []struct{ jobs, groups int }{{100, 0}, {100, 100}, {100_000, 100_000}, {100_000, 1}} {
		b.Run(fmt.Sprintf("%d jobs in %d groups", c.jobs, c.groups), func(b *testing.B) {
			s := storeAt(b, Level)
			for i := range c.jobs {
				group := ""
				if c.groups > 0 {
					group = fmt.Sprint(i % c.groups)
				}
				apply(b, s, entryOf(0, groupOp(group, "", 0)))
			}
			for b.Loop() {
				j := apply(b, s, entryOf(0, receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q")})))[0].GetReceive().Jobs[0]
				apply(b, s, entryOf(0, jobOp(trivetpb.JobOp_ACK, "q", string(j.Id), string(j.Receipt)), groupOp(string(j.Group), "", 0)))
			}
		})
	}
}

func TestJobsThatAreDueTogetherKeepTheirOrder(t *testing.T) {
	for _, due := range []struct{ delayMS, runAtMS uint64 }{{1000, 0}, {0, 9000}} {
		s := storeAt(t, levels.Groups)
		fine(t, s, 0, seedMarker(0xfeed))
		for i := range 20 {
			op := groupOp("a", fmt.Sprint(i), due.delayMS)
			op.GetEnqueue().RunAtMs = due.runAtMS
			queueAfter(t, s, 5000, op)
		}
		s = restored(t, s)
		queueAfter(t, s, 9000, putOp("k", ""))
		fine(t, s, 1000, expire())
		for i := range 20 {
			j := receiveJobs(t, s, 1, 0).Jobs[0]
			require.Equal(t, fmt.Sprint(i), string(j.Value), due)
			do(t, s, jobOp(trivetpb.JobOp_ACK, "q", string(j.Id), string(j.Receipt)))
		}
	}
}

func TestDelayedJobDoesNotProbeAllClientChosenLeaseIDs(t *testing.T) {
	s := storeAt(t, levels.Groups)
	for i := range uint64(50) {
		c := grant(60_000)
		c.GetLeaseGrant().Id = 1<<40 + i
		fine(t, s, 0, c)
	}
	fine(t, s, 0, opCommand(enqueueOp("q", "", 1000)))
	require.Less(t, s.state.nextID, uint64(10))
}

func TestNackWithAClientWrittenLastAttemptReceiptDoesNotDeadLetterTheJob(t *testing.T) {
	s := storeAt(t, levels.Groups)
	j := &trivetpb.Job{Id: do(t, s, enqueueOp("q", "", 0)).GetJob().Id, Receipt: []byte("worker-" + lastAttempt)}
	nack := nackOf(j, "")
	nack.GetJob().DelayMs = 1000
	require.Equal(t, QueueInfo{Name: "q", Delayed: 1}, queueAfter(t, s, 0, putOp("queues/q/taken/"+string(j.Id), string(j.Receipt)), nack))
}

func TestARetryDoesNotWaitForTheBacklogOfAnotherGroup(t *testing.T) {
	s := storeAt(t, levels.Groups)
	do(t, s, enqueueOp("q", "retry", 0), groupOp("a", "1", 0), groupOp("a", "2", 0), groupOp("a", "3", 0), enqueueOp("q", "last", 0))
	for range 2 {
		do(t, s, nackOf(receiveJobs(t, s, 1, 0).Jobs[0], ""))
	}
	for _, want := range []string{"1", "retry", "2", "3", "last"} {
		j := receiveJobs(t, s, 1, 0).Jobs[0]
		require.Equal(t, want, string(j.Value))
		do(t, s, jobOp(trivetpb.JobOp_ACK, "q", string(j.Id), string(j.Receipt)))
	}
}
