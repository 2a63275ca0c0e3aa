package raftnode

import (
	"context"
	"sync"
	"time"

	"trivet/internal/trivetpb"
)

// The API layer (httpapi) records samples of a member's activity. The Node only relays them between members, so
// that any member can show the activity of the whole cluster.

// ActivitySource returns the samples taken after the given time, oldest first. It must not block.
type ActivitySource func(after uint64) []*trivetpb.ActivitySample

// SetActivity sets the source of the activity that this member reports to its peers.
func (n *Node) SetActivity(source ActivitySource) { n.activity.Store(&source) }

// Activity returns the other members' activity after the given time, by member ID. Members that return no
// samples are omitted, including those that are unreachable.
func (n *Node) Activity(ctx context.Context, after uint64) map[string][]*trivetpb.ActivitySample {
	all := map[string][]*trivetpb.ActivitySample{}
	for id, reply := range n.askOthers(ctx, &trivetpb.MemberRequest{Activity: true, ActivityAfter: after}) {
		if len(reply.GetActivity()) > 0 {
			all[id] = reply.Activity
		}
	}
	return all
}

// Probe is the outcome of a status request to another member.
type Probe struct {
	Responded bool
	// Refused reports that the member has refused a connection, which means that its process was not running.
	Refused bool
}

// Probe sends a status request to every other member, and returns the outcomes by member ID. Refusals count if they
// came after since. The responses also keep Member.LastContact current.
func (n *Node) Probe(ctx context.Context, since time.Time) map[string]Probe {
	probes := map[string]Probe{}
	for id, reply := range n.askOthers(ctx, &trivetpb.MemberRequest{}) {
		probes[id] = Probe{Responded: reply != nil, Refused: n.failover.RefusedSince(id, since)}
	}
	return probes
}

// askOthers sends a status request to all other members at once. The reply of one that does not respond is nil.
func (n *Node) askOthers(ctx context.Context, request *trivetpb.MemberRequest) map[string]*trivetpb.MemberReply {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	replies := map[string]*trivetpb.MemberReply{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, id := range n.others() {
		asked.Go(func() {
			var member *trivetpb.MemberReply
			if reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Member{Member: request}}); err == nil {
				member = reply.GetMember()
				n.contacts.heard(id, member)
			}
			mu.Lock()
			defer mu.Unlock()
			replies[id] = member
		})
	}
	asked.Wait()
	return replies
}
