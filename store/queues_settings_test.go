package store

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/levels"
)

func TestPauseRetentionAndUniqueJobsNeedLevelQueueControl(t *testing.T) {
	s, unique := storeAt(t, levels.Groups), enqueueOp("q", "", 0)
	unique.GetEnqueue().Unique = []byte("u")
	for _, op := range []*trivetpb.Op{
		txnOp(unique), settingOp(trivetpb.JobOp_PAUSE, 0), settingOp(trivetpb.JobOp_RESUME, 0), settingOp(trivetpb.JobOp_RETAIN, 1000),
		receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q"), SkipSuspects: true}),
	} {
		refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(op))
	}
	do(t, s, putOp("queues/q/settings/paused", "true"), putOp("queues/q/unique/1", "u"))
	require.Zero(t, btrees.Of(&s.state.queues.byName).Len())
	do(t, s, putOp("queues/q/data/1", ""), putOp("queues/q/jobs/1", ""))
	require.True(t, s.CanReceive(&trivetpb.ReceiveOp{Queue: []byte("q")}))
	apply(t, s, levelEntry(levels.QueueControl))
	requireDerivedSound(t, s.state)
	require.False(t, s.CanReceive(&trivetpb.ReceiveOp{Queue: []byte("q")}))
	do(t, s, putOp("queues/q/settings/paused", "false"))
	require.True(t, s.CanReceive(&trivetpb.ReceiveOp{Queue: []byte("q")}))
}

func TestQueueReportsTheAgeOfItsOldestBlockedJob(t *testing.T) {
	s, later := storeAt(t, Level), groupOp("b", "", 0)
	later.GetEnqueue().RunAtMs = 20_000
	queueAfter(t, s, 1000, later, groupOp("b", "", 0))
	info := queueAfter(t, s, 5000, groupOp("a", "", 0), groupOp("a", "", 0))
	require.Equal(t, []any{uint64(5000), "a"}, []any{info.BlockedSinceMS, info.BlockedGroup})
	jobs := receiveJobs(t, s, 2, 0).Jobs
	info = queueAfter(t, s, 20_000, jobOp(trivetpb.JobOp_ACK, "q", string(jobs[1].Id), string(jobs[1].Receipt)))
	require.Equal(t, []any{uint64(20_000), "b"}, []any{info.BlockedSinceMS, info.BlockedGroup}, "a scheduled job waits from when it is due")
}

func TestRetentionAppliesToExistingDeadLettersInSteps(t *testing.T) {
	const letters = 10_000
	s := storeAt(t, Level)
	step := func(clockMS uint64) {
		apply(t, s, &trivetpb.Entry{ClockMs: clockMS, Commands: []*trivetpb.Command{expire()}})
	}
	for i := range letters { // as a released worker writes them
		apply(t, s, entryOf(0, putOp(fmt.Sprint("queues/q/data/", i), ""), putOp(fmt.Sprint("queues/q/dead/", i), "")))
	}
	require.False(t, s.state.hasSteps())
	do(t, s, settingOp(trivetpb.JobOp_RETAIN, 1000))
	step(0)
	require.True(t, s.state.hasSteps(), "one entry did all the work")
	s = restored(t, s)
	for s.state.hasSteps() {
		step(0)
	}
	step(999)
	require.EqualValues(t, 2*letters+1, s.Stats().Keys)
	for s.state.leases.byID.Len() > 0 {
		step(1001)
	}
	require.EqualValues(t, 1, s.Stats().Keys)
}

func TestAFullQueueCanBePaused(t *testing.T) {
	for _, limit := range []func(*Store){
		func(s *Store) { setQuota(t, s, 1000) },
		func(s *Store) {
			fine(t, s, 0, &trivetpb.Command{Command: &trivetpb.Command_QuotaSet{QuotaSet: &trivetpb.QuotaSet{Prefix: []byte("queues/"), LimitBytes: 1000}}})
		},
	} {
		s, unused := storeAt(t, Level), settingOp(trivetpb.JobOp_PAUSE, 0)
		do(t, s, enqueueOp("q", strings.Repeat("x", 2000), 0))
		limit(s)
		fine(t, s, 0, opCommand(settingOp(trivetpb.JobOp_PAUSE, 0)), opCommand(settingOp(trivetpb.JobOp_RETAIN, 1000)))
		unused.GetJob().Queue = []byte("unused")
		refused(t, s, 0, trivetpb.Code_QUOTA_EXCEEDED, opCommand(unused))
	}
}

func TestAWorkerIsWokenOnlyForJobsThatItWouldGet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storeAt(t, Level)
		do(t, s, enqueueOp("q", "suspect", 0))
		for i := range uint64(2) {
			receiveJobs(t, s, 1, 0)
			fine(t, s, (i+1)*2*defaultVisibilityMS, expire())
		}
		woken := make(chan struct{}, 1)
		go func() {
			if _, err := s.AwaitReceive(t.Context(), &trivetpb.ReceiveOp{Queue: []byte("q"), SkipSuspects: true}); err == nil {
				woken <- struct{}{}
			}
		}()
		for _, op := range []*trivetpb.Op{settingOp(trivetpb.JobOp_PAUSE, 0), enqueueOp("q", "new", 0), settingOp(trivetpb.JobOp_RESUME, 0)} {
			synctest.Wait()
			require.Empty(t, woken)
			do(t, s, op)
		}
		<-woken
	})
}
