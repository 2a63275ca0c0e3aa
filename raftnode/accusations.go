package raftnode

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/trivetpb"
)

// Evidence of a rollback (rollback.go) or a fork (fork.go) may come from a clone of a peer. So it
// only pauses this member, until the peer at the configured address confirms or refutes it.
// docs/design/recovery.md has the rules and the safety argument.

const (
	// probePause is the time between two rounds of probes about one accusation.
	probePause = 250 * time.Millisecond
	// accuserTimeout is how long an accuser that has no configured address must be silent to count as gone.
	accuserTimeout = 10 * time.Second
	// maxAccusations bounds both the pending and the refuted accusations.
	maxAccusations = maxMembers
)

// accusations is safe for concurrent use, and its zero value is empty. Its elements are never modified.
type accusations struct {
	paused   atomic.Bool // pending is not empty; written under mu
	disputed atomic.Bool // settleDispute is running

	mu               sync.Mutex
	pending, refuted []*trivetpb.Accusation
	heard            map[*trivetpb.Accusation]time.Time // when each pending one was last made
}

// add reports whether an accusation is new. One of each kind per accuser is enough, because a probe
// fetches the accuser's current evidence.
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
		as.heard = map[*trivetpb.Accusation]time.Time{}
	}
	as.pending, as.heard[a] = append(as.pending, a), time.Now()
	as.paused.Store(true)
	return true
}

// wasRefuted requires mu.
func (as *accusations) wasRefuted(a *trivetpb.Accusation) bool {
	return slices.ContainsFunc(as.refuted, func(b *trivetpb.Accusation) bool { return proto.Equal(a, b) })
}

// drop requires mu.
func (as *accusations) drop(a *trivetpb.Accusation) {
	as.pending = slices.DeleteFunc(as.pending, func(b *trivetpb.Accusation) bool { return a == b })
	delete(as.heard, a)
	as.paused.Store(len(as.pending) > 0)
}

// expire drops an accusation, without refuting it, if it was not repeated for accuserTimeout.
func (as *accusations) expire(a *trivetpb.Accusation) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	silent := time.Since(as.heard[a]) >= accuserTimeout
	if silent {
		as.drop(a)
	}
	return silent
}

// refute drops an accusation, and reports whether it was not refuted before.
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

// pauseReason explains why the member is paused; "" if it is not.
func (n *Node) pauseReason() string {
	pending := n.accusations.list()
	if len(pending) == 0 {
		return ""
	}
	claim := "this data directory is out of date"
	if pending[0].Fork != nil {
		claim = "its history differs from this member's"
	}
	return fmt.Sprintf("a peer that identifies as %s reports that %s; waiting for that member to confirm or refute this at its configured address", pending[0].Member, claim)
}

// accuse pauses the member, unless the accusation is known. When it returns, no peer connection is left.
func (n *Node) accuse(a *trivetpb.Accusation, evidence error) {
	if !n.accusations.add(a) {
		return
	}
	n.port.Disconnect()
	n.witness.saveSoon()
	n.spawn(func() { n.settle(a) })
	n.log.Warn("pausing until a peer's evidence is confirmed or refuted", "peer", a.Member, "evidence", evidence)
}

// finding is the result of one round of probes about an accusation.
type finding int

const (
	findingOpen      finding = iota
	findingConfirmed         // the member is about to stop
	findingRefuted
	// findingDoubtful means that no voter knows the accuser. Either it joined a cluster of clones, or a whole quorum was rolled back.
	findingDoubtful
)

// settle probes the peers until an accusation is confirmed, refuted or expired.
func (n *Node) settle(a *trivetpb.Accusation) {
	for {
		switch found := n.investigate(a); {
		case found == findingConfirmed:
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
		n.witness.saveSoon()
		n.changed()
		return
	}
}

// investigate makes one round of probes.
func (n *Node) investigate(a *trivetpb.Accusation) finding {
	k := n.confs.Known()
	voters, agreeing := raftconf.OtherVoters(k.Newest, n.cfg.ID), 0
	for id, r := range n.probePeers(n.others(), peer.DialTimeout) {
		if r.Code == trivetpb.HelloReply_OTHER_CLUSTER || !k.Witnesses(id, r.Incarnation, r.ConfigIndex) || n.isCopy(id, r.Incarnation, r.Starts) {
			continue
		}
		if missing := n.missing(r.Seen); missing != "" {
			n.condemn(id, missing)
			return findingConfirmed
		}
		accuser := id == a.Member && r.Incarnation == a.Incarnation
		if a.Fork != nil && (accuser || k.Votes(id, r.Incarnation)) {
			terms := r.Terms
			if accuser && len(r.Starts) == 0 && r.Progress.GetTerm() >= a.Fork.Term && r.Progress.GetIndex() >= a.Fork.Index {
				terms = []*trivetpb.Progress{a.Fork} // release 0.6 sends none
			}
			if _, err := n.checkFork(id, terms); err != nil {
				n.sleep(memberTimeout) // a peer that this member's probes have accused needs its confirmation
				n.fail(err)
				return findingConfirmed
			}
		}
		switch {
		case r.Code != trivetpb.HelloReply_NONE || r.Progress == nil: // it may have dropped its evidence
		case accuser:
			return findingRefuted
		case k.Votes(id, r.Incarnation) && r.ConfigIndex <= k.NewestIndex:
			agreeing++
		}
	}
	switch {
	case k.Has(a.Member, a.Incarnation) || agreeing == 0 || agreeing < len(voters):
		return findingOpen
	case a.Fork != nil || a.Seen.GetStart() > n.progress().GetStart(): // what it saw started while this process was running
		return findingRefuted
	}
	return findingDoubtful
}

// dispute handles evidence of a rollback, or the report of a removal, from a peer that is itself an older copy. One of the two is a clone.
func (n *Node) dispute() {
	if !n.accusations.disputed.Swap(true) {
		n.spawn(n.settleDispute)
	}
}

// settleDispute stops the member if most voters have evidence against it, or have removed it.
func (n *Node) settleDispute() {
	defer n.accusations.disputed.Store(false)
	k, against := n.confs.Known(), 0
	for id, r := range n.probePeers(raftconf.OtherVoters(k.Newest, n.cfg.ID), peer.DialTimeout) {
		missing, removal := n.missing(r.Seen), n.reportedRemoval(r)
		if missing == "" && removal == nil || !k.Votes(id, r.Incarnation) {
			continue
		}
		if against++; against <= len(raftconf.Voters(k.Newest))/2 {
			continue
		}
		if removal != nil {
			n.fail(removal)
		} else {
			n.condemn(id, missing)
		}
		return
	}
	n.sleep(probePause)
}
