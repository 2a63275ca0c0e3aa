package readindex

import (
	"context"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// With four or more voters, a follower and the leader are no quorum. The follower then gathers the missing acks itself,
// while it asks the leader, so that its reads take one round trip and the leader runs no round.
//
// The proof in confirm.go needs the leader's commit index, and acks of term T from a quorum of the leader's voters, all
// read after the reads began. It needs no order among them, and does not depend on who counts them. So it holds if:
//
//  1. The follower counts a quorum, in which no voter appears twice. It asks neither the leader nor itself, because
//     the leader vouches for those two (confirmWithFollowerAck).
//  2. Each ack has term T, which is the follower's term and the one that the leader leads.
//  3. Each ack responds to a request of this round.
//  4. The acks come from voters, and those are the leader's. The follower's log may lack a change of membership, or have
//     one from a deposed leader, so its request has a digest of its voters. The leader compares that with the
//     configuration that it would use for a round, and runs the round if they differ.
//  5. Each ack comes from the data directory that the leader's configuration names, because a replaced directory knows
//     nothing of its successor's votes. The digest covers the directories. Like the leader, the follower calls no others:
//     it closes those connections before raft uses a new configuration (raftnode/reconfigure.go).

// digestOfVoters identifies the voters and their data directories. It is never 0.
func digestOfVoters(conf raft.Configuration) uint64 {
	var d xxhash.Digest
	d.Reset()
	for _, s := range conf.Servers {
		if s.Suffrage == raft.Voter {
			for _, text := range [...]string{string(s.ID), "\n", raftconf.IncarnationOf(s), "\n"} {
				_, _ = d.WriteString(text) // it never fails
			}
		}
	}
	return d.Sum64() | 1
}

// gathering is one round of a follower.
type gathering struct {
	*poll
	peers  *peer.Clients
	leader string
	term   uint64
	// responses belongs to this round, so a late response cannot count in the next.
	responses chan peer.Response
	// missing is the number of acks that are still needed, and asked the number of voters that were asked.
	missing, asked int
	// hedge is the request for an ordinary round, and hedged is set once that was tried.
	hedge  peer.Call
	hedged bool
}

// gather is askLeader for a follower that may have to gather acks. term must have been read after the reads began.
//
// If a voter fails or is late, it asks the other voters, and also asks the leader for an ordinary round. A follower that
// reaches only the leader can thus still serve reads.
func (rd *Reader) gather(ctx context.Context, leader string, term uint64, lane int) (*trivetpb.ReadIndexReply, error) {
	p, conf := &rd.gatherPolls[lane], rd.member.Configuration()
	own, voters := p.begin(conf, rd.cfg.ID, leader)
	g := gathering{poll: p, peers: rd.cfg.Peers, leader: leader, term: term, missing: voters/2 + 1 - own}
	if own < 2 || g.missing <= 0 || rd.cfg.Store.Level() < store.LevelGather {
		return rd.askLeader(ctx, leader, term)
	}
	began := time.Now()
	g.responses = make(chan peer.Response, len(p.order)+2)
	call, sent := g.peers.Begin(leader, readIndexRequest(term, digestOfVoters(conf)), g.responses)
	if !sent {
		return rd.askLeader(ctx, leader, term)
	}
	p.alarm(p.wait(rd.cfg.Heartbeat))
	defer func() {
		call.Drop()
		g.hedge.Drop()
		p.end()
	}()
	doubtful := p.missedLastRound(p.order[g.missing-1])
	g.askVoters(p.first(g.missing, began))

	var index *trivetpb.ReadIndexReply
	for index == nil || g.missing > 0 {
		if (doubtful || p.awaited() < g.missing) && g.missing > 0 && !g.hedged && !g.askEveryone() {
			return nil, peer.ErrNotSent
		}
		select {
		case a := <-g.responses:
			switch {
			case a.From != leader:
				g.count(a, began)
			case a.Reply == nil:
				return nil, peer.ErrPeerLost
			case a.Reply.GetReadIndex().GetNeedsAcks():
				index = a.Reply.GetReadIndex()
			default:
				return a.Reply.GetReadIndex(), nil
			}
		case <-p.timer.C:
			doubtful = true
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return index, nil
}

// askVoters asks those of the first n voters that were not asked yet. It does not wait for a connection.
func (g *gathering) askVoters(n int) {
	for ; g.asked < n; g.asked++ {
		v := g.order[g.asked]
		var sent bool
		if v.call, sent = g.peers.Begin(v.id, confirmRequest(g.term), g.responses); sent {
			v.state = voterAsked
		} else {
			v.state = voterFailed
			g.peers.Connect(v.id)
		}
	}
}

// askEveryone asks the remaining voters for their acks, and the leader for a round. It reports whether it could send the
// latter.
func (g *gathering) askEveryone() (sent bool) {
	g.askVoters(len(g.order))
	g.late()
	g.hedged = true
	g.hedge, sent = g.peers.Begin(g.leader, readIndexRequest(g.term, 0), g.responses)
	return sent
}

// count records the response of a voter.
func (g *gathering) count(a peer.Response, began time.Time) {
	v := g.find(a.From)
	if a.Reply.GetConfirm().GetTerm() != g.term {
		v.state = voterFailed
		return
	}
	g.acked(v)
	if g.missing--; g.missing == 0 {
		g.took(time.Since(began))
	}
}

func readIndexRequest(term, voters uint64) *trivetpb.PeerRequest {
	return &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_ReadIndex{ReadIndex: &trivetpb.ReadIndexRequest{Term: term, Voters: voters}}}
}
