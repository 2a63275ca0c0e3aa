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
	// maxAccusations bounds both the pending and the refuted accusations.
	maxAccusations = maxMembers
)

// accusations is safe for concurrent use, and its zero value is empty. Its elements are never modified.
type accusations struct {
	paused   atomic.Bool // pending is not empty; written under mu
	disputed atomic.Bool // settleDispute is running

	mu               sync.Mutex
	pending, refuted []*trivetpb.Accusation
}

// add reports whether an accusation is new. One of each kind per accuser is enough, because a probe
// fetches the accuser's current evidence.
func (as *accusations) add(a *trivetpb.Accusation) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	similar := func(b *trivetpb.Accusation) bool {
		return a.Member == b.Member && a.Incarnation == b.Incarnation && (a.Fork == nil) == (b.Fork == nil)
	}
	if as.wasRefuted(a) || slices.ContainsFunc(as.pending, similar) || len(as.pending) == maxAccusations {
		return false
	}
	as.pending = append(as.pending, a)
	as.paused.Store(true)
	return true
}

// wasRefuted requires mu.
func (as *accusations) wasRefuted(a *trivetpb.Accusation) bool {
	return slices.ContainsFunc(as.refuted, func(b *trivetpb.Accusation) bool { return proto.Equal(a, b) })
}

// refute drops an accusation, and reports whether it was not refuted before.
func (as *accusations) refute(a *trivetpb.Accusation) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	as.pending = slices.DeleteFunc(as.pending, func(b *trivetpb.Accusation) bool { return a == b })
	as.paused.Store(len(as.pending) > 0)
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

// settle probes the peers until an accusation is confirmed or refuted.
func (n *Node) settle(a *trivetpb.Accusation) {
	for {
		confirmed, refuted := n.investigate(a)
		if refuted {
			n.accusations.refute(a)
			n.witness.saveSoon()
			n.changed()
			n.log.Warn("the evidence came from a copy of a member: find that copy and stop it", "peer", a.Member)
		}
		if confirmed || refuted || !n.sleep(probePause) {
			return
		}
	}
}

// investigate makes one round of probes. If it confirms an accusation, the member is about to stop.
func (n *Node) investigate(a *trivetpb.Accusation) (confirmed, refuted bool) {
	k := n.confs.Known()
	voters, agreeing := raftconf.OtherVoters(k.Newest, n.cfg.ID), 0
	for id, r := range n.probePeers(n.others(), peer.DialTimeout) {
		if r.Code == trivetpb.HelloReply_OTHER_CLUSTER || !k.Witnesses(id, r.Incarnation, r.ConfigIndex) || n.isCopy(id, r.Incarnation, r.Starts) {
			continue
		}
		if missing := n.missing(r.Seen); missing != "" {
			n.condemn(id, missing)
			return true, false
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
				return true, false
			}
		}
		switch {
		case r.Code != trivetpb.HelloReply_NONE || r.Progress == nil: // it may have dropped its evidence
		case accuser:
			return false, true
		case k.Votes(id, r.Incarnation) && r.ConfigIndex <= k.NewestIndex:
			agreeing++
		}
	}
	return false, !k.Has(a.Member, a.Incarnation) && agreeing > 0 && agreeing == len(voters)
}

// dispute handles evidence of a rollback from a peer that is itself an older copy. One of the two is a clone.
func (n *Node) dispute() {
	if !n.accusations.disputed.Swap(true) {
		n.spawn(n.settleDispute)
	}
}

// settleDispute stops the member if most voters have evidence against it.
func (n *Node) settleDispute() {
	defer n.accusations.disputed.Store(false)
	k, against := n.confs.Known(), 0
	for id, r := range n.probePeers(raftconf.OtherVoters(k.Newest, n.cfg.ID), peer.DialTimeout) {
		if missing := n.missing(r.Seen); missing != "" && k.Votes(id, r.Incarnation) {
			if against++; against > len(raftconf.Voters(k.Newest))/2 {
				n.condemn(id, missing)
				return
			}
		}
	}
	n.sleep(probePause)
}
