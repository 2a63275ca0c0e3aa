package raftnode

import (
	"context"
	"sync"
	"time"

	"trivet/raftnode/internal/raftconf"
	"trivet/trivetpb"
)

// A member whose log write hangs stops, so that the others go on without it. But storage that all members share stalls for
// all at once, and stopping would add their restarts to the outage. So a member stops only while a quorum of other voters
// proves that it can write. Otherwise it waits for as long as it takes: a late sync is not a failed one.

// othersCanWrite reports whether a quorum of other voters completes a synced write now. A leader whose write has exceeded the
// timeout steps down if those that do may be a quorum with those that it cannot reach.
func (n *Node) othersCanWrite() bool {
	if !n.running() {
		return false
	}
	able, unknown, quorum := n.testOthers(func(uint64) bool { return true })
	if able >= quorum {
		return true
	}
	if took, _, _ := n.logs.WriteInFlight(); able > 0 && able+unknown >= quorum && took >= n.cfg.DiskTimeout {
		n.transport.Abdicate(n.leads())
	}
	return false
}

// testOthers counts the other voters that complete a synced write and whose applied index is accepted, and those that do not
// respond. It returns as soon as the former are a quorum.
func (n *Node) testOthers(accept func(applied uint64) bool) (able, unknown, quorum int) {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Timing.RPC)
	others := n.otherVoters()
	replies := make(chan *trivetpb.MemberReply, len(others))
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()
	for _, id := range others {
		calls.Go(func() {
			reply, _ := n.peers.Call(ctx, id, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Member{Member: &trivetpb.MemberRequest{TestDisk: true}}})
			replies <- reply.GetMember()
		})
	}
	quorum = len(raftconf.Voters(n.configuration()))/2 + 1
	for range others {
		switch r := <-replies; {
		case r == nil:
			unknown++
		case !r.DiskStalled && r.Failed == "" && accept(r.AppliedIndex):
			if able++; able == quorum {
				return able, unknown, quorum
			}
		}
	}
	return able, unknown, quorum
}

// cannotWrite tests this member's disk and raft's main goroutine for another member.
func (n *Node) cannotWrite() bool {
	patience := n.cfg.Timing.RPC / 2
	if took, _, writing := n.logs.WriteInFlight(); writing && took > patience {
		return true
	}
	ctx, cancel := context.WithTimeout(n.ctx, patience)
	defer cancel()
	return n.loops.stuck.Load() || !n.failover.RaftResponds(ctx) || !n.witness.saveNow(ctx)
}

// logStall reports a log write that has exceeded the disk timeout without stopping the member.
func (n *Node) logStall(took time.Duration, ended bool) {
	if ended {
		n.log.Warn("the disk is responding again", "stalled", took.Round(time.Millisecond))
		return
	}
	n.log.Error("a log write is stalled; this member waits for its disk, because no quorum can write without it", "stalled", took.Round(time.Millisecond))
}
