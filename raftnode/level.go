package raftnode

import (
	"context"
	"fmt"
	"sync"
	"time"

	"trivet/raftnode/internal/groupcommit"
	"trivet/store"
	"trivet/trivetpb"
)

// The level of the cluster is what its state machine may do (store/level.go).
// Each member says which level its version knows (MemberReply). While the leader
// knows a later one than the state has, it asks all members of the configuration,
// replicas too: when it begins to lead, and once a second. When every one has
// answered that it knows a later level, the least of what they said goes into the
// log, in the settings of a Marker.
//
// One that does not answer keeps the level down: nobody knows what it will be
// started as. An older version that comes to the cluster after that, because it
// joins or because somebody put it back, meets the Marker or a snapshot of that
// level, and stops (fsm.apply, fsm.Restore). As it then votes for nobody, a
// majority put back would leave the cluster without a leader, but with all of its
// data.

const levelEvery = time.Second

// keepLevel runs until the node stops.
func (n *Node) keepLevel() {
	tick := time.NewTicker(levelEvery)
	defer tick.Stop()
	said := ""
	for {
		if lead := n.proposer.Leading(); lead != nil && n.store.Level() < n.store.KnownLevel() {
			level, why := n.commonLevel()
			switch now := n.store.Level(); {
			case level > now:
				if err := n.raiseLevel(lead, level); err != nil {
					n.log.Error("cannot raise the feature level", "error", err)
				} else if n.store.Level() >= level {
					n.log.Info("the cluster has a new level, which all members support", "cluster_level", level, "before", now)
				}
			case why != said:
				said = why
				n.log.Info("the cluster keeps its level until all members support a newer one", "cluster_level", now, "why", why)
			}
		}
		select {
		case <-tick.C:
		case <-n.beganLeading: // a new cluster should not wait for a second
		case <-n.ctx.Done():
			return
		}
	}
}

// commonLevel is the newest level that all members know, and who keeps it there;
// 0 if somebody does not answer.
func (n *Node) commonLevel() (level uint64, why string) {
	ctx, cancel := context.WithTimeout(n.ctx, memberTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	level, why = n.store.KnownLevel(), ""
	for _, s := range n.configuration().Servers {
		id := string(s.ID)
		wg.Go(func() {
			r := n.askMember(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case r == nil:
				level, why = 0, fmt.Sprintf("member %s is not responding", id)
			case r.Level < level:
				level, why = r.Level, fmt.Sprintf("member %s (version %.100s) supports level %d", id, r.Version, r.Level)
			}
		})
	}
	wg.Wait()
	return level, why
}

// raiseLevel puts the level into the log, with the settings of this leader, and
// waits until that is applied or given up.
func (n *Node) raiseLevel(lead *groupcommit.Leadership, level uint64) error {
	settings := n.cfg.settings()
	settings.Level = level
	if level >= store.LevelCapacity {
		settings.Capacity = n.measureCapacity().Proto()
	}
	return n.proposeSettings(lead, settings)
}

// proposeSettings replicates settings, and waits until they are applied or abandoned.
func (n *Node) proposeSettings(lead *groupcommit.Leadership, settings *trivetpb.Settings) error {
	command, err := (&trivetpb.Command{Command: &trivetpb.Command_Marker{
		Marker: n.marker(lead.Term, settings),
	}}).MarshalVT()
	if err != nil {
		return err
	}
	n.awaitProposed(n.proposer.ProposeIn(lead, command))
	return nil
}
