package raftnode

import (
	"slices"
	"sync"
	"time"

	"trivet/raftnode/internal/raftconf"
)

// A member that restarts at a new IP address keeps its name, and a peer's DNS cache may keep the old address.
// If the member were ready as soon as the leader reached it, a rollout would stop the leader next, and that peer
// could form no quorum with it. So it waits until that peer has connected too. docs/design/peer-port.md explains
// the exceptions.

// maxCallerWait is how long after its start a member waits for connections. DNS caches typically last 30 seconds.
// A voter that has not connected within this time is probably blocked by a firewall, and may never connect.
// The limit is below the 60 seconds for which the manual's procedures wait for readiness.
const maxCallerWait = 45 * time.Second

// callers is the set of peers that have connected to this member since its start. It is safe for concurrent use,
// and its zero value is empty.
type callers struct{ ids sync.Map }

func (c *callers) add(id string) { c.ids.Store(id, struct{}{}) }

func (c *callers) has(id string) bool {
	_, ok := c.ids.Load(id)
	return ok
}

// awaitedVoters returns the sorted IDs of the voters that report that they are serving, but have not connected to
// this member since its start. Only a follower that votes waits for any, and only for maxCallerWait.
func (n *Node) awaitedVoters() []string {
	conf := n.configuration()
	if time.Since(n.started) >= maxCallerWait || n.leaderID() == n.cfg.ID || !raftconf.IsVoter(conf, n.cfg.ID) {
		return nil
	}
	ids := slices.DeleteFunc(raftconf.OtherVoters(conf, n.cfg.ID), func(id string) bool {
		return n.callers.has(id) || !n.health.Serving(id)
	})
	slices.Sort(ids)
	return ids
}
