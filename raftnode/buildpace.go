package raftnode

import (
	"time"

	"trivet/raftnode/internal/groupcommit"
	"trivet/store"
	"trivet/trivetpb"
)

const (
	// A build yields to other writes until there were none for buildQuiet.
	buildQuiet = 250 * time.Millisecond
	// It then indexes one key per latencyPerKey of commit latency, several times what a key takes. Writes
	// are delayed in proportion to their latency, and a saturated cluster still makes progress.
	latencyPerKey = 30 * time.Microsecond
	minBuildKeys  = 32
	// maxBuildPause also bounds how much a build delays expiry.
	maxBuildPause = 10 * time.Millisecond
)

// buildPace paces the steps of index builds. It belongs to keepTime.
type buildPace struct {
	index     uint64 // applied after the last step; 0 before the first
	latency   time.Duration
	busyUntil time.Time
}

// pacedTick is tick, with smaller steps and pauses while an index build competes with other writes.
func (n *Node) pacedTick(lead *groupcommit.Leadership, pace *buildPace) bool {
	if !n.store.Building() {
		*pace = buildPace{}
		return n.tick(lead)
	}
	expire := &trivetpb.Expire{}
	command := &trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: expire}}
	if pace.index == 0 {
		pace.index, expire.BuildKeys = n.store.Index(), minBuildKeys
	} else if time.Now().Before(pace.busyUntil) {
		expire.BuildKeys = uint32(max(pace.latency/latencyPerKey, minBuildKeys))
		time.Sleep(min(pace.latency, maxBuildPause))
	}
	if level, _ := store.LevelOf(command); level > n.store.Level() {
		expire.BuildKeys = 0
	}
	encoded, _ := command.MarshalVT() // cannot fail
	start := time.Now()
	proposed := n.awaitProposed(n.proposer.ProposeExpire(lead, encoded))
	index := n.store.Index()
	if index > pace.index+1 {
		pace.busyUntil = time.Now().Add(buildQuiet)
	}
	// One slow commit must not cause a large step.
	pace.index, pace.latency = index, min(time.Since(start), pace.latency+pace.latency/8+time.Millisecond/2)
	return proposed
}
