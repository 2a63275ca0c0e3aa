package raftnode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/trivetpb"
)

// The leader of term T proves that its commit index C covers every write that was acknowledged before some reads
// began:
//
//  1. It takes C after the reads began. Writes of term T are committed by this member alone, so they are at C or
//     before. Writes of earlier terms are before the term's marker, and C is not before that.
//  2. It proves that nobody was elected in a later term before the reads began, so that there are no writes of later
//     terms. For that it needs an ack of a majority of the voters. An ack says: at a time after the reads began, my
//     current term was T. A leader of a later term would have had the vote of one of these voters, and a voter raises
//     its term before it votes, and never lowers it.
//
// So it does not matter how long an ack was on its way. But an ack proves nothing for reads that began after it was
// given.
//
// C is the commit index and not the applied one: a deposed leader may acknowledge an entry of its own when it applies
// that as a follower (groupcommit/outcome.go), and this can be before the new leader has applied it.
//
// The voters are those of the newest configuration in this member's log, looked up after the reads began. The first
// leader after T has T's marker, so the configuration that elected it is this one, or the one before or after it.
// Configurations change by one voter at a time, so any majority of one has a voter in common with any majority of its
// neighbours. A nonvoter elects nobody, and its ack proves nothing.
//
// This member gives its own ack. The others' come in one of two ways: with the question of a follower (ackOfAsker), or
// asked for in a round (confirm).

var errNotLeading = errors.New("raftnode: this member is not the leader, or has not applied its term-start entry yet")

// committed returns the commit index of the term that this member leads, and is this member's own ack.
func (n *Node) committed() (readIndex, error) {
	lead := n.proposer.Leading() // its marker is applied
	if lead == nil {
		return readIndex{}, errNotLeading
	}
	ri := readIndex{term: lead.Term, asked: time.Now(), index: max(n.raft.CommitIndex(), lead.Start), unixMS: n.unixMS()}
	if n.raft.CurrentTerm() != lead.Term {
		return readIndex{}, errNotLeading
	}
	return ri, nil
}

// ackOfAsker confirms a follower's reads by the ack that came with its question. With this member's own that is a
// majority of two or three voters, so nobody else has to be asked. It returns false if a round has to tell.
//
// The request has the follower's current term, read after the reads began that it asks for. That is what a round would
// have asked the follower. It counts for the follower's own reads alone: others may have begun while it was on its way.
//
// The ack is that of the data folder at the other end of the connection, so that has to be the folder in the
// configuration. The folder may have been replaced since it sent the question.
//
// With four voters or more, a majority takes three acks. A round for the asker alone would need one less than others,
// but then askers could not share it.
func (n *Node) ackOfAsker(asker peer.Caller, term uint64) (readIndex, bool) {
	ri, err := n.committed()
	if err != nil || term != ri.term {
		return readIndex{}, false
	}
	yes, voters := 0, 0
	for _, s := range n.configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters++
		} else {
			continue
		}
		switch string(s.ID) {
		case n.cfg.ID:
			yes++
		case asker.ID:
			if folder := raftconf.FolderOf(s); folder != "" && folder == asker.Folder {
				yes++
			}
		}
	}
	return ri, yes > voters/2
}

// readIndexAtOnce answers a follower by the ack that it sent; nil if that is not enough.
func (n *Node) readIndexAtOnce(from peer.Caller, r *trivetpb.ReadIndexRequest) *trivetpb.ReadIndexReply {
	ri, ok := n.ackOfAsker(from, r.GetTerm())
	if !ok {
		return nil
	}
	n.counters.confirmedByAsker.Add(1)
	return &trivetpb.ReadIndexReply{Term: ri.term, Index: ri.index, UnixMs: ri.unixMS}
}

// serveReadIndex answers a follower after a round.
func (n *Node) serveReadIndex(ctx context.Context, _ *trivetpb.ReadIndexRequest) *trivetpb.ReadIndexReply {
	ri, err := n.confirmRounds.join(ctx)
	if err != nil {
		return &trivetpb.ReadIndexReply{Problem: &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: err.Error()}}
	}
	return &trivetpb.ReadIndexReply{Term: ri.term, Index: ri.index, UnixMs: ri.unixMS}
}

// confirm is a round: it asks voters whether T is their current term. It asks as
// many as it needs, of those that are likely to answer soon (poll), and the others
// once one of these has failed, or is late.
func (n *Node) confirm(ctx context.Context, lane int) (readIndex, error) {
	ri, err := n.committed()
	if err != nil {
		return ri, err
	}
	p := &n.polls[lane]
	yes, voters := p.begin(n.configuration(), n.cfg.ID)
	need := voters/2 + 1
	if yes >= need {
		return ri, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer p.end()
	// Its own for each round: an answer that comes later than its round goes nowhere.
	answers := make(chan peer.Answer, len(p.line))
	ask := func(voters []*voter) {
		for _, v := range voters {
			n.askTerm(ctx, v, ri.term, answers)
		}
	}
	first := p.first(need-yes, ri.asked)
	ask(p.line[:first])
	p.alarm(p.wait(n.cfg.Timing))
	for patient := true; ; {
		askAll := false
		select {
		case a := <-answers:
			if v := p.find(a.From); a.Reply.GetConfirm().GetTerm() == ri.term {
				p.answered(v)
				if yes++; yes == need {
					p.took(time.Since(ri.asked))
					return ri, nil
				}
			} else {
				v.state = voterFailed
				askAll = true
			}
		case <-p.timer.C:
			if !patient {
				return readIndex{}, fmt.Errorf("%d of %d voters confirmed term %d in time", yes, voters, ri.term)
			}
			patient, askAll = false, true
			p.late()
			p.alarm(2 * n.cfg.Timing.Election)
		case <-ctx.Done():
			return readIndex{}, fmt.Errorf("%d of %d voters confirmed term %d: %w", yes, voters, ri.term, ctx.Err())
		case <-n.ctx.Done():
			return readIndex{}, errStopped
		}
		if askAll && first < len(p.line) {
			ask(p.line[first:])
			first = len(p.line)
		}
		if yes+p.open() < need {
			return readIndex{}, fmt.Errorf("%d of %d voters confirmed term %d", yes, voters, ri.term)
		}
	}
}

// askTerm asks a voter for its ack. What comes of it goes to answers, once.
func (n *Node) askTerm(ctx context.Context, v *voter, term uint64, answers chan<- peer.Answer) {
	v.state = voterAsked
	request := &trivetpb.PeerRequest{
		Request: &trivetpb.PeerRequest_Confirm{Confirm: &trivetpb.ConfirmRequest{Term: term}},
	}
	var sent bool
	if v.call, sent = n.peers.Begin(v.id, request, answers); sent {
		return
	}
	// There is no connection, or no room on it: it may take a while.
	waits := n.spawn(func() {
		reply, _ := n.peers.Call(ctx, v.id, request)
		answers <- peer.Answer{From: v.id, Reply: reply}
	})
	if !waits {
		answers <- peer.Answer{From: v.id}
	}
}

// serveConfirm answers a leader's question. raft raises its current term, in
// its stable store and then in memory, before it answers any vote request of
// that term, so a term read here was still this voter's at the time.
func (n *Node) serveConfirm(*trivetpb.ConfirmRequest) *trivetpb.ConfirmReply {
	return &trivetpb.ConfirmReply{Term: n.raft.CurrentTerm()}
}
