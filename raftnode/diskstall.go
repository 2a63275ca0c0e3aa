package raftnode

import (
	"context"
	"sync"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

// A member whose log write hangs stops, so that the cluster continues without it. But storage that all members
// share stalls for all of them at once, and stopping would add their restarts to the outage. So a member stops
// only if a quorum of other voters proves that it can write. Otherwise it waits indefinitely, which is safe
// because a late sync has not failed.

// othersCanWrite reports whether a quorum of other voters can complete a synced write now. If not, a leader
// whose own write has exceeded DiskTimeout still steps down, provided that some voters can write and would form
// a quorum together with the unreachable ones.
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

// testOthers asks the other voters for a synced test write. able counts those that complete it and whose
// applied index passes accept, and unknown those that do not respond. It returns as soon as able reaches the
// quorum.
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

// cannotWrite serves a peer's testOthers. It reports whether this member is stuck, raft's main goroutine does
// not respond, or a synced write does not complete within half the RPC timeout.
func (n *Node) cannotWrite() bool {
	patience := n.cfg.Timing.RPC / 2
	if took, _, writing := n.logs.WriteInFlight(); writing && took > patience {
		return true
	}
	ctx, cancel := context.WithTimeout(n.ctx, patience)
	defer cancel()
	return n.loops.stuck.Load() || !n.failover.RaftResponds(ctx) || !n.progressRecord.saveNow(ctx)
}

// logStall logs a log write that has exceeded the disk timeout without stopping the member or, if ended is set,
// the end of that stall.
func (n *Node) logStall(took time.Duration, ended bool) {
	if ended {
		n.log.Warn("the disk is responding again", "stalled", took.Round(time.Millisecond))
		return
	}
	n.log.Error("a log write is stalled; this member waits for its disk, because no quorum can write without it", "stalled", took.Round(time.Millisecond))
}
