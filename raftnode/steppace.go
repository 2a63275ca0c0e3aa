package raftnode

import (
	"time"

	"trivet/raftnode/internal/groupcommit"
	"trivet/store"
	"trivet/trivetpb"
)

// Background work (store/background.go) runs at full speed on an idle cluster. Beside other writes, a step
// takes about half of a commit's latency. Writes are thus delayed in proportion to their latency, and a
// saturated cluster still makes progress.
const (
	// stepQuiet is how long after the last other write the cluster counts as idle.
	stepQuiet = 250 * time.Millisecond
	// latencyPerWork is twice the time of a unit of work.
	latencyPerWork = 100 * time.Nanosecond
	// minStepWork expires about 200 keys.
	minStepWork = 3 << 13

	// Below store.LevelMeter, only index builds are paced, by keys and with pauses.
	latencyPerKey = 30 * time.Microsecond
	minBuildKeys  = 32
	maxBuildPause = 10 * time.Millisecond
)

// stepPace sizes the steps of background work. It belongs to keepTime.
type stepPace struct {
	index     uint64 // of the last step, unless other entries came first
	latency   time.Duration
	ended     time.Time // the last step
	busyUntil time.Time
}

// tick proposes a step of background work, and waits until it is applied or given up. It returns false
// if the member no longer leads that term.
func (n *Node) tick(lead *groupcommit.Leadership, pace *stepPace) bool {
	// The entry that caused the work does not compete with it, so the first step only finds out.
	first := time.Since(pace.ended) > stepQuiet
	if n.store.Index() > pace.index && !first {
		pace.busyUntil = time.Now().Add(stepQuiet)
	}
	expire := &trivetpb.Expire{}
	command := &trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: expire}}
	switch level := n.store.Level(); {
	case !first && !time.Now().Before(pace.busyUntil):
	case level >= store.LevelMeter:
		expire.Work = uint32(min(max(pace.latency/latencyPerWork, minStepWork), store.MaxBackgroundWork))
	case n.store.Building():
		expire.BuildKeys = uint32(max(pace.latency/latencyPerKey, minBuildKeys))
		if needed, _ := store.LevelOf(command); needed > level {
			expire.BuildKeys = 0
		}
		time.Sleep(min(pace.latency, maxBuildPause))
	}
	encoded, _ := command.MarshalVT() // cannot fail
	start, before := time.Now(), n.store.Index()
	proposed := n.awaitProposed(n.proposer.ProposeExpire(lead, encoded))
	// One slow commit must not cause a large step.
	pace.index, pace.latency = before+1, min(time.Since(start), pace.latency+pace.latency/8+time.Millisecond/2)
	pace.ended = time.Now()
	return proposed
}
