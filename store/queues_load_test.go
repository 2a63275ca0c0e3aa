package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/levels"
)

// trivet load writes neighboring keys concurrently, and starts again after an interruption.
func TestJobGroupKeepsItsOrderWhenItsKeysAreLoadedOutOfOrder(t *testing.T) {
	const jobs = 20
	for seed := range uint64(20) {
		r, source, s := rand.New(rand.NewPCG(seed, 0)), storeAt(t, Level), storeAt(t, Level)
		var want, got []string
		var data, groups, ready []*trivetpb.Op
		for i := range jobs {
			want = append(want, fmt.Sprint(i))
			id := string(do(t, source, groupOp("a", want[i], 0)).GetJob().Id)
			data, groups = append(data, putOp("queues/q/data/"+id, want[i])), append(groups, putOp("queues/q/group/"+id, "a"))
			if i == 0 {
				ready = append(ready, putOp("queues/q/jobs/"+id, ""))
			}
		}
		shuffled := func(ops []*trivetpb.Op) []*trivetpb.Op {
			r.Shuffle(len(ops), func(i, j int) { ops[i], ops[j] = ops[j], ops[i] })
			return ops
		}
		if seed%2 == 1 {
			do(t, s, slices.Concat(data, shuffled(groups)[:jobs/2])...)
		}
		do(t, s, slices.Concat(data, shuffled(groups), ready, []*trivetpb.Op{groupOp("a", "new", 0)})...)
		requireDerivedSound(t, s.state)
		for s = restored(t, s); s.CanReceive(&trivetpb.ReceiveOp{Queue: []byte("q")}); {
			received := receiveJobs(t, s, jobs, 0).Jobs
			require.Len(t, received, 1, "seed %d", seed)
			got = append(got, string(received[0].Value))
			do(t, s, jobOp(trivetpb.JobOp_ACK, "q", string(received[0].Id), string(received[0].Receipt)))
		}
		require.Equal(t, append(want, "new"), got, "seed %d", seed)
	}
}

func TestDeadLetterLoadedWithoutATTLExpiresAfterTheQueuesRetention(t *testing.T) {
	s := storeAt(t, Level)
	do(t, s, settingOp(trivetpb.JobOp_RETAIN, 1000), putOp("queues/q/data/1", ""), putOp("queues/q/dead/1", retainedPrefix+"1000"))
	fine(t, s, 0, expire())
	fine(t, s, 2000, expire())
	require.EqualValues(t, 1, s.Stats().Keys)
}

// The level rises in one entry at all members, so that entry must leave ordinary jobs alone.
func TestRaisingTheLevelDoesNotRebuildQueues(t *testing.T) {
	const jobs = 20
	s := storeAt(t, levels.Groups)
	for i := range jobs {
		do(t, s, groupOp("a", "", 0), putOp(fmt.Sprint("queues/q/data/", i), ""), putOp(fmt.Sprint("queues/q/dead/", i), ""))
	}
	q, _ := btrees.Of(&s.state.queues.byName).Get("q")
	before := q.dump()
	apply(t, s, levelEntry(levels.QueueControl))
	require.Equal(t, before, q.dump())
	requireDerivedSound(t, s.state)
}
