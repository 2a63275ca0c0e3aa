package failover

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
)

// A leader's heartbeats and small entries can arrive while requests to it do not, as when it loses large packets. Only its
// followers can tell. A voter whose probe reaches another voter but not the leader counts the leader as dead (deadleader.go), so
// it is replaced if a quorum agrees. The probe has its own connection: a request that is merely slow, or waits behind others,
// is no evidence.

const (
	// linkProbeBytes exceeds any usual MTU, including that of jumbo frames.
	linkProbeBytes = 10 << 10
	// linkProbesToFail is the number of consecutive probes that must fail, which random packet loss rarely
	// causes.
	linkProbesToFail = 2
)

// leaderLink holds the state of this voter's tests of its network link to the leader.
type leaderLink struct {
	suspected chan struct{} // wakes testLeaderLink; capacity 1
	// brokenIn is the term whose leader cannot be reached, or 0.
	brokenIn atomic.Uint64
}

// suspect requests a test of the link.
func (l *leaderLink) suspect() {
	select {
	case l.suspected <- struct{}{}:
	default:
	}
}

// leaderGone reports whether the current term's leader refuses connections, or no request reaches it and no
// overload explains that.
func (f *Monitor) leaderGone(leader string) bool {
	broken := f.leaderLink.brokenIn.Load()
	return f.liveness.dead(leader) || broken != 0 && broken == f.member.CurrentTerm() && f.cfg.Health.Patience(leader) == 0
}

// testLeaderLink probes the leader whenever the link is suspected, and sets brokenIn while probes reach another
// voter but not the leader. It runs until the member stops.
func (f *Monitor) testLeaderLink() {
	clients := peer.NewClients(f.cfg.Port)
	for {
		select {
		case <-f.leaderLink.suspected:
		case <-f.ctx.Done():
			return
		}
		term, leader := f.member.CurrentTerm(), f.member.LeaderID()
		follows := func() bool {
			return leader != "" && leader != f.cfg.ID && f.votes() && f.member.LeaderID() == leader && f.member.CurrentTerm() == term && f.ctx.Err() == nil
		}
		reaches := func(id string) bool { return id != leader && f.probeLink(clients, id) }
		for failures := 1; follows() && !f.probeLink(clients, leader); failures++ {
			if failures < linkProbesToFail {
				continue
			}
			if !slices.ContainsFunc(f.otherVoters(), reaches) {
				break // no other voter is reachable either, so the fault may be this member's
			}
			if follows() && f.leaderLink.brokenIn.Swap(term) == 0 {
				f.cfg.Log.Warn("a probe of 10 KiB reaches another voter but not the leader, whose heartbeats arrive; check its network's MTU", "leader", leader)
			}
			f.member.Changed()
		}
		f.leaderLink.brokenIn.Store(0)
		select {
		case <-time.After(f.cfg.Heartbeat):
		case <-f.ctx.Done():
		}
	}
}

// probeLink reports whether a padded probe gets through within the timeout.
func (f *Monitor) probeLink(clients *peer.Clients, id string) bool {
	ctx, cancel := context.WithTimeout(f.ctx, f.cfg.RPC)
	defer cancel()
	for ; ctx.Err() == nil; f.member.AwaitChange(ctx, nil) {
		probe := &trivetpb.HealthRequest{Padding: make([]byte, linkProbeBytes)}
		if _, err := clients.Call(ctx, id, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Health{Health: probe}}); err == nil {
			return true
		}
	}
	return false
}
