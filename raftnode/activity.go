package raftnode

import (
	"context"
	"sync"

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
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	all := map[string][]*trivetpb.ActivitySample{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, id := range n.others() {
		asked.Go(func() {
			reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{
				Request: &trivetpb.PeerRequest_Member{Member: &trivetpb.MemberRequest{Activity: true, ActivityAfter: after}},
			})
			if err != nil || len(reply.GetMember().GetActivity()) == 0 {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			all[id] = reply.GetMember().Activity
		})
	}
	asked.Wait()
	return all
}
