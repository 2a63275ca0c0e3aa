package raftstore

import "fmt"

// keepsApplied refuses to cut off what was applied: raft truncates a log where
// the leader's differs, which can only be behind what is committed. If it is
// not, the cluster has lost acknowledged writes (members came back with less than
// they had), and to go on would hide it.
func (g *Log) keepsApplied(from, to uint64) error {
	if g.Applied == nil {
		return nil
	}
	first, err := g.Inner.FirstIndex()
	if err != nil {
		return err
	}
	last, err := g.Inner.LastIndex()
	if err != nil {
		return err
	}
	if from > first && to >= last && from <= g.Applied() {
		return g.lostWrites(from)
	}
	return nil
}

// ConfirmApplied is told the term of an entry that the leader knows as committed, and that was applied here or is in the snapshot. If the log or the snapshot's end
// contradicts that, the cluster has lost acknowledged writes: it poisons the store and returns why. So it does for a damaged entry.
func (g *Log) ConfirmApplied(index, term uint64) error {
	end, endTerm := g.SnapshotEnd()
	differs := index == end && term != endTerm || index < end && term > endTerm // terms never fall
	// Until the leader's snapshot is restored, the log may still have what that replaces.
	if !differs && index != end && index <= g.Applied() {
		here, err := g.TermOf(index)
		if err != nil {
			return err
		}
		differs = here != 0 && here != term
	}
	if !differs {
		return nil
	}
	err := g.lostWrites(index)
	g.poison(err)
	return err
}

func (g *Log) lostWrites(index uint64) error {
	return fmt.Errorf("log in %s: the leader has another entry %d than the one that was applied here: the cluster has lost acknowledged writes", g.Where, index)
}
