package raftnode

import (
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

// The verdict on an accusation (accusations.go) depends only on one round of probes. This file implements the
// table under "Confirming evidence" in docs/design/recovery.md, and has no side effects.

// finding is what a round of probes shows about an accusation.
type finding int

const (
	findingOpen       finding = iota // the responses so far decide nothing
	findingRolledBack                // a member has confirmed that this data directory is an older copy
	findingForked                    // a member has confirmed that the histories have forked
	findingRefuted                   // the accusation came from a clone
	// findingDoubtful means that the accuser is not in this member's configuration, and that no other voter
	// confirms its evidence. Either the accuser joined a cluster of clones, or a whole quorum was rolled back.
	findingDoubtful
	// findingUnverifiable means that the accuser has no address in this member's configuration, and that the
	// other voters cannot refute it either: there are none, or one knows a later configuration, which a paused
	// member cannot learn. Only a confirmation or an operator can end the pause.
	findingUnverifiable
)

// probeRound is one round of probes about an accusation, and what the accused member knew when it began.
type probeRound struct {
	accusation *trivetpb.Accusation
	self       string // the accused member's ID
	start      uint64 // its current Progress.Start
	known      raftconf.Known
	hasAddress bool            // the accuser's ID has a configured address, and is probed
	responses  []probeResponse // in order of arrival
	complete   bool            // set once every probe has returned or timed out
}

// probeResponse is a peer's response to a probe, compared with the accused member's own state.
type probeResponse struct {
	id      string
	reply   *trivetpb.HelloReply
	isCopy  bool   // the peer lacks progress that the accused member has seen of it
	missing string // the peer's evidence of a rollback, or ""
	fork    error  // the peer's evidence of a fork, or nil
}

// verdict returns the round's finding. For findingRolledBack and findingForked, it also returns the response
// that has the evidence. The first decisive response counts, so the caller need not wait for the others once the
// finding is not findingOpen.
func (p probeRound) verdict() (finding, probeResponse) {
	a, k := p.accusation, p.known
	agreeing, outdated := 0, false
	for _, response := range p.responses {
		id, r := response.id, response.reply
		accuser, voter := isAccuser(a, id, r), k.Votes(id, r.Incarnation)
		if r.Code == trivetpb.HelloReply_OTHER_CLUSTER || !k.Witnesses(id, r.Incarnation, r.ConfigIndex) || response.isCopy {
			continue
		}
		outdated = outdated || voter && r.ConfigIndex > k.NewestIndex
		switch {
		case response.missing != "":
			return findingRolledBack, response
		case a.Fork != nil && response.fork != nil && (accuser || voter):
			return findingForked, response
		case r.Code != trivetpb.HelloReply_NONE || r.Progress == nil: // inconclusive: the peer may have dropped its evidence
		case accuser:
			return findingRefuted, probeResponse{}
		case voter && r.ConfigIndex <= k.NewestIndex:
			agreeing++
		}
	}
	switch voters := len(raftconf.OtherVoters(k.Newest, p.self)); {
	case !p.complete || k.Has(a.Member, a.Incarnation):
		return findingOpen, probeResponse{}
	case !p.hasAddress && (voters == 0 || outdated):
		return findingUnverifiable, probeResponse{}
	case agreeing == 0 || agreeing < voters:
		return findingOpen, probeResponse{}
	case a.Fork != nil || a.Seen.GetStart() > p.start: // the accuser saw a start later than this process's, so it saw a clone
		return findingRefuted, probeResponse{}
	}
	return findingDoubtful, probeResponse{}
}

// isAccuser reports whether a response from the address of member id came from the accuser's data directory.
func isAccuser(a *trivetpb.Accusation, id string, r *trivetpb.HelloReply) bool {
	return id == a.Member && r.Incarnation == a.Incarnation
}
