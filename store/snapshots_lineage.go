package store

import (
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// A restored or recovered state does not know how far its original cluster got afterwards, nor
// whether the same state was restored before. To avoid issuing a revision, fencing token or ID a
// second time, it jumps to the wall clock in Unix microseconds, which the proposer puts into the
// log entry. That is above all earlier numbers as long as no cluster's counters overtake the clock.
// docs/design/recovery.md has the assumptions.

const (
	// fallbackJump is the size of a jump when the wall clock is evidently wrong.
	fallbackJump = 1 << 32
	// maxAncestors bounds the number of ancestors in a lineage, which is sent in an HTTP header.
	maxAncestors = 16
	// maxClusterIDBytes bounds a cluster ID in a lineage.
	maxClusterIDBytes = 64
)

// Lineage names the cluster that a state belongs to, and those whose state it inherited. It is
// empty below levels.Lineage. Callers must not modify it.
type Lineage struct {
	Cluster string
	// Ancestors are the most recent clusters that the state was recovered or restored from,
	// oldest first.
	Ancestors []string
}

// Lineage returns the state's lineage without locking.
func (s *Store) Lineage() Lineage { return *s.lineage.Load() }

// inherit returns a copy of l with ids as its most recent ancestors.
func (l *Lineage) inherit(ids ...string) *Lineage {
	all := slices.Clone(l.Ancestors)
	for _, id := range ids {
		if id != "" && id != l.Cluster {
			all = append(slices.DeleteFunc(all, func(known string) bool { return known == id }), id)
		}
	}
	return &Lineage{l.Cluster, all[max(0, len(all)-maxAncestors):]}
}

// hash returns the lineage's contribution to the state hash. It is 0 for the empty lineage, so that states of
// earlier levels keep their hash.
func (l *Lineage) hash() (h uint64) {
	if l.Cluster != "" {
		h = statehash.Mix(statehash.Lineage, statehash.OfText(l.Cluster))
	}
	for _, id := range l.Ancestors {
		h = statehash.Mix(statehash.Lineage, h, statehash.OfText(id))
	}
	return h
}

// invalidClusterID reports whether id is unsafe to send in a list in an HTTP header.
func invalidClusterID(id string) bool {
	return len(id) > maxClusterIDBytes || slices.ContainsFunc([]byte(id), func(c byte) bool { return c <= ' ' || c > '~' || c == ',' })
}

// jumpTo starts a new revision and compacts everything before it. It raises the revision and the counters of
// IDs and fencing tokens to at least n.
func (st *state) jumpTo(n uint64) {
	st.revision = max(st.revision+1, n)
	st.keys.compactAll(st.revision)
	st.nextID = max(st.nextID, n)
	st.nextToken = max(st.nextToken, n)
}

// jumpTarget returns the number to jump to, which exceeds all revisions and tokens that another cluster may
// have issued after starting from this state.
func (st *state) jumpTarget(unixMicros uint64) uint64 {
	highest := max(st.revision, st.nextToken)
	if unixMicros <= max(highest, fallbackJump) || unixMicros > maxBackupRevision {
		return highest + fallbackJump
	}
	return unixMicros
}

// advance is jumpTo in the middle of an entry. Watchers end with COMPACTED.
func (a *applier) advance(n uint64) {
	a.jumpTo(n)
	a.replaced = true
}

// adoptCluster records the cluster that a marker names. If the state belonged to another one, this
// is the first entry after a recovery.
func (a *applier) adoptCluster(m *trivetpb.Marker) {
	old := a.lineage
	if a.Settings.Level < levels.Lineage || m.Cluster == "" || m.Cluster == old.Cluster || invalidClusterID(m.Cluster) {
		return
	}
	a.lineage = (&Lineage{m.Cluster, old.Ancestors}).inherit(old.Cluster)
	if old.Cluster != "" {
		a.advance(a.jumpTarget(m.UnixMicros))
		a.poolWriter().RenewOwnerships()
	}
}

// Detach prepares the state of the given cluster to continue in another one, whose first marker
// then makes the revision jump. It raises the state to levels.Lineage. It is deterministic and
// idempotent, and must not run concurrently with Apply.
func (s *Store) Detach(from Lineage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := applier{state: s.state, store: s}
	a.raiseLevel(levels.Lineage)
	a.sessions.EndEntry()
	a.lineage = (&Lineage{Cluster: from.Cluster}).inherit(from.Ancestors...).inherit(a.lineage.Ancestors...)
	s.updateAtomics()
}
