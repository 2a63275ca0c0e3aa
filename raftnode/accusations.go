package raftnode

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// An accusation is a peer's evidence that this member's data directory was rolled back (rollback.go), or that
// their histories have forked (fork.go). The accuser may itself be a clone, so an accusation only pauses this
// member, until the peer at the configured address confirms or refutes it. docs/design/recovery.md has the
// rules and the safety argument.

const (
	// probePause is the time between two rounds of probes about one accusation.
	probePause = 250 * time.Millisecond
	// accuserTimeout is how long an accuser that has no configured address must be silent to count as gone.
	accuserTimeout = 10 * time.Second
	// maxAccusations limits the number of pending accusations, and separately the number of refuted ones that
	// are remembered.
	maxAccusations = maxMembers
)

// accusations holds the pending and the recently refuted accusations against this member. It is safe for
// concurrent use, and its zero value is empty. An Accusation is never modified once it is added.
type accusations struct {
	paused   atomic.Bool // set while pending is not empty; written under mu
	disputed atomic.Bool // set while settleDispute is running

	mu               sync.Mutex
	pending, refuted []*trivetpb.Accusation
	heard            map[*trivetpb.Accusation]time.Time // when each pending accusation was last received
	// unverifiable has the pending accusations for which a round of probes has had findingUnverifiable.
	unverifiable map[*trivetpb.Accusation]bool
}

// add records an accusation, and reports whether it did so. It ignores an accusation that was recently refuted
// or would exceed maxAccusations. It keeps one accusation of each kind (rollback or fork) per accuser, because
// a probe fetches the accuser's current evidence anyway.
func (as *accusations) add(a *trivetpb.Accusation) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	similar := func(b *trivetpb.Accusation) bool {
		return a.Member == b.Member && a.Incarnation == b.Incarnation && (a.Fork == nil) == (b.Fork == nil)
	}
	if as.wasRefuted(a) {
		return false
	}
	if i := slices.IndexFunc(as.pending, similar); i >= 0 {
		as.heard[as.pending[i]] = time.Now()
		return false
	}
	if len(as.pending) == maxAccusations {
		return false
	}
	if as.heard == nil {
		as.heard, as.unverifiable = map[*trivetpb.Accusation]time.Time{}, map[*trivetpb.Accusation]bool{}
	}
	as.pending, as.heard[a] = append(as.pending, a), time.Now()
	as.paused.Store(true)
	return true
}

// wasRefuted reports whether an equal accusation was refuted recently. The caller must hold mu.
func (as *accusations) wasRefuted(a *trivetpb.Accusation) bool {
	return slices.ContainsFunc(as.refuted, func(b *trivetpb.Accusation) bool { return proto.Equal(a, b) })
}

// drop removes a pending accusation, and ends the pause if it was the last. The caller must hold mu.
func (as *accusations) drop(a *trivetpb.Accusation) {
	as.pending = slices.DeleteFunc(as.pending, func(b *trivetpb.Accusation) bool { return a == b })
	delete(as.heard, a)
	delete(as.unverifiable, a)
	as.paused.Store(len(as.pending) > 0)
}

// expire drops an accusation, without refuting it, if it was not repeated for accuserTimeout. It reports
// whether it dropped the accusation.
func (as *accusations) expire(a *trivetpb.Accusation) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	silent := time.Since(as.heard[a]) >= accuserTimeout
	if silent {
		as.drop(a)
	}
	return silent
}

// refute moves an accusation to the refuted list, and reports whether it was not on that list already.
func (as *accusations) refute(a *trivetpb.Accusation) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	as.drop(a)
	if as.wasRefuted(a) {
		return false
	}
	as.refuted = append(as.refuted[max(0, len(as.refuted)+1-maxAccusations):], a)
	return true
}

func (as *accusations) list() []*trivetpb.Accusation {
	as.mu.Lock()
	defer as.mu.Unlock()
	return slices.Clone(as.pending)
}

// markUnverifiable marks a pending accusation as unverifiable, and reports whether it was not marked already.
func (as *accusations) markUnverifiable(a *trivetpb.Accusation) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	marked := as.unverifiable[a]
	as.unverifiable[a] = true
	return !marked
}

// foremost returns the pending accusation to report, or nil: the first unverifiable one, or else the first.
func (as *accusations) foremost() (a *trivetpb.Accusation, unverifiable bool) {
	as.mu.Lock()
	defer as.mu.Unlock()
	if len(as.pending) == 0 {
		return nil, false
	}
	i := slices.IndexFunc(as.pending, func(a *trivetpb.Accusation) bool { return as.unverifiable[a] })
	return as.pending[max(i, 0)], i >= 0
}

// pauseReason explains why the member is paused; "" if it is not.
func (n *Node) pauseReason() string {
	a, unverifiable := n.accusations.foremost()
	if a == nil {
		return ""
	}
	claim := "this data directory is out of date"
	if a.Fork != nil {
		claim = "its history differs from this member's"
	}
	var outlook string
	switch {
	case n.hasAddress(a.Member):
		outlook = "waiting for that member to confirm or refute this at its configured address"
	case unverifiable:
		outlook = "this member has no address for that peer and cannot check the report, so it will not resume by itself; " + datadir.ReplaceAdvice
	default:
		outlook = "this member has no address for that peer, and is waiting for the other voters to respond and for that peer to stop calling"
	}
	return fmt.Sprintf("a peer that identifies as %s reports that %s; %s", a.Member, claim, outlook)
}

// hasAddress reports whether a member can be probed.
func (n *Node) hasAddress(id string) bool { return slices.Contains(n.others(), id) }

// accuse records an accusation. Unless accusations.add ignores it, accuse pauses the member, closes all peer
// connections before it returns, and starts to investigate.
func (n *Node) accuse(a *trivetpb.Accusation, evidence error) {
	if !n.accusations.add(a) {
		return
	}
	n.port.Disconnect()
	n.progressRecord.saveSoon()
	n.spawn(func() { n.settleAccusation(a) })
	n.log.Warn("pausing until a peer's evidence is confirmed or refuted", "peer", a.Member, "evidence", evidence)
}

// settleAccusation probes the peers until an accusation is confirmed, refuted or expired.
func (n *Node) settleAccusation(a *trivetpb.Accusation) {
	for {
		found, by := n.investigate(a)
		if found == findingUnverifiable && n.accusations.markUnverifiable(a) {
			n.log.Error("the pause will not end by itself", "peer", a.Member, "reason", n.pauseReason())
		}
		switch {
		case found == findingRolledBack:
			n.recordRollback(by.id, by.missing)
			return
		case found == findingForked:
			n.sleep(memberTimeout) // stay up briefly: a peer that our probes have paused needs our confirmation
			n.fail(by.fork)
			return
		case found == findingRefuted:
			n.accusations.refute(a)
			n.log.Warn("the evidence came from a copy of a member: find that copy and stop it", "peer", a.Member)
		case found == findingDoubtful && n.accusations.expire(a):
			n.log.Warn("resuming, because the peer that showed the evidence is silent and unknown to all voters", "peer", a.Member)
		case n.sleep(probePause):
			continue
		default:
			return
		}
		n.progressRecord.saveSoon()
		n.changed()
		return
	}
}

// investigate probes all peers once, and returns the verdict as soon as there is one.
func (n *Node) investigate(a *trivetpb.Accusation) (finding, probeResponse) {
	round := probeRound{accusation: a, self: n.cfg.ID, start: n.progress().GetStart(), known: n.confs.Known()}
	round.hasAddress = n.hasAddress(a.Member)
	for id, r := range n.probePeers(n.others(), peer.DialTimeout) {
		response := probeResponse{id: id, reply: r, isCopy: n.isCopy(id, r.Incarnation, r.Starts), missing: n.missingProgress(r.Seen)}
		_, response.fork = n.checkFork(id, r.Terms)
		round.responses = append(round.responses, response)
		if found, by := round.verdict(); found != findingOpen {
			return found, by
		}
	}
	round.complete = true
	return round.verdict()
}

// dispute starts settleDispute, unless it is running. It is called when a peer that is itself an older copy
// reports that this member was rolled back or removed. Either that peer or this member is then a clone.
func (n *Node) dispute() {
	if !n.accusations.disputed.Swap(true) {
		n.spawn(n.settleDispute)
	}
}

// settleDispute stops the member if a quorum of voters has evidence of its rollback, or reports its removal.
func (n *Node) settleDispute() {
	defer n.accusations.disputed.Store(false)
	k, against := n.confs.Known(), 0
	for id, r := range n.probePeers(raftconf.OtherVoters(k.Newest, n.cfg.ID), peer.DialTimeout) {
		missing, removal := n.missingProgress(r.Seen), n.reportedRemoval(r)
		if missing == "" && removal == nil || !k.Votes(id, r.Incarnation) {
			continue
		}
		if against++; against <= len(raftconf.Voters(k.Newest))/2 {
			continue
		}
		if removal != nil {
			n.fail(removal)
		} else {
			n.recordRollback(id, missing)
		}
		return
	}
	n.sleep(probePause)
}
