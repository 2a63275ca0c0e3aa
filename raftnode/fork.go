package raftnode

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/raftconf"
)

// After a rollback that nobody witnessed, a leader may lack entries that a returning member knows to
// be committed. If that leader has compacted its log, it sends a snapshot, which would replace them
// without any comparison. So each member remembers where its recent terms began, and sends that in
// its handshakes. Terms never decrease along a log, so two histories have forked if one has a later
// term at or before the other's last committed entry.

// maxTerms is how many terms a member remembers.
const maxTerms = 64

// applying records the term of an entry before it is applied.
func (record *progressRecord) applying(l *raft.Log) {
	record.mu.Lock()
	defer record.mu.Unlock()
	if terms := record.stored.Terms; l.Term > lastTerm(terms) {
		// raft opens each term with a no-op that is never applied, so the previous entry has this term too.
		first := &trivetpb.Progress{Term: l.Term, Index: max(l.Index-1, 1)}
		record.stored.Terms = append(slices.Clone(terms[max(0, len(terms)+1-maxTerms):]), first)
	}
}

// terms returns the first index of each recently applied term. The slice is never modified.
func (record *progressRecord) terms() []*trivetpb.Progress {
	record.mu.Lock()
	defer record.mu.Unlock()
	return record.stored.Terms
}

func lastTerm(terms []*trivetpb.Progress) uint64 {
	if len(terms) == 0 {
		return 0
	}
	return terms[len(terms)-1].Term
}

// checkSelfElection returns an error if this member wrongly elected itself under release 0.5 or earlier. The
// sign is a log that has reached the index of the member's admission, but whose only voter is still an earlier
// incarnation of its ID. Raft would not notice the divergence, because the terms may equal the cluster's.
func (n *Node) checkSelfElection() error {
	if at := n.storage.JoinedAt; at <= 1 || n.raft.LastIndex() < at || !n.confs.PredecessorVotes() || len(raftconf.Voters(n.raftConfiguration())) > 1 {
		return nil
	}
	return fmt.Errorf("%w: member %s elected itself under an earlier release, and has writes that the cluster lacks; %s",
		errDataDirRejected, n.cfg.ID, datadir.ReplaceAdvice)
}

// mayLead reports whether a caller could become leader and overwrite this member's history. Only then is a fork
// a reason to pause; any other caller is merely refused.
func mayLead(k raftconf.Known, h *trivetpb.Hello) bool {
	return !raftconf.NeverVoted(h.JoinedAt, h.ConfigIndex) && (k.Votes(h.From, h.Incarnation) || h.ConfigIndex > k.NewestIndex)
}

// checkHistory returns an error if a caller's history has forked from this member's, and pauses the member if the caller may lead.
func (n *Node) checkHistory(k raftconf.Known, h *trivetpb.Hello) error {
	at, err := n.checkFork(h.From, h.Terms)
	if err == nil {
		return nil
	}
	switch a := (&trivetpb.Accusation{Member: h.From, Incarnation: h.Incarnation, Fork: at}); {
	case !mayLead(k, h):
	case !n.isCopy(h.From, h.Incarnation, h.Starts):
		n.accuse(a, err)
	case n.accusations.refute(a):
		n.port.Disconnect() // force new handshakes: an intact member may share the copy's history
	}
	return fmt.Errorf("the histories of members %s and %s differ at entry %d", h.From, n.cfg.ID, at.Index)
}

// checkFork returns an error, and the first conflicting entry, if a peer's history lacks entries that were committed here.
func (n *Node) checkFork(id string, terms []*trivetpb.Progress) (*trivetpb.Progress, error) {
	committed := n.logs.DurablyCommitted() // read before the terms, so that the term computed below is at least this entry's
	_, term := n.logs.SnapshotEnd()
	term = max(term, lastTerm(n.progressRecord.terms()))
	for _, theirs := range terms {
		if theirs.Term > term && theirs.Index <= committed {
			return theirs, fmt.Errorf("member %s has committed entry %d in term %d, but member %s committed entries up to %d by term %d: "+
				"the cluster has lost acknowledged writes, which remain in the log in %s",
				id, theirs.Index, theirs.Term, n.cfg.ID, committed, term, n.logs.Where)
		}
	}
	return nil, nil
}
