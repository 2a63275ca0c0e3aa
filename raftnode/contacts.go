package raftnode

import (
	"sync"
	"time"

	"trivet/internal/trivetpb"
)

// contacts holds the time of the last contact with each member, and the URLs and version that it last reported.
// The zero value is empty, and it is safe for concurrent use.
type contacts struct {
	mu   sync.Mutex
	byID map[string]contact
}

type contact struct {
	at                 time.Time
	api, etcd, version string
}

// heard records a member's response.
func (c *contacts) heard(id string, r *trivetpb.MemberReply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byID == nil {
		c.byID = map[string]contact{}
	}
	c.byID[id] = contact{time.Now(), r.GetApi(), r.GetEtcd(), r.GetVersion()}
}

// spoke updates the time of the last contact with a member, and keeps its other details.
func (c *contacts) spoke(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last, ok := c.byID[id]; ok {
		last.at = time.Now()
		c.byID[id] = last
	}
}

func (c *contacts) last(id string) (contact, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	last, ok := c.byID[id]
	return last, ok
}

// lastHeard returns the time since the last contact with a member, or a negative duration if none is recorded,
// and the URLs and version that it last reported.
func (n *Node) lastHeard(id string) (ago time.Duration, told contact) {
	if id == n.cfg.ID {
		return 0, contact{api: n.cfg.AdvertiseAPI, etcd: n.cfg.AdvertiseEtcd, version: n.cfg.Version}
	}
	c, ok := n.contacts.last(id)
	if !ok {
		return -1, contact{}
	}
	return time.Since(c.at), c
}
