package store

import (
	"cmp"
	"errors"
	"fmt"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// prepared is a staged upload, decoded before the entry with its RestoreCommit is applied.
//
// Decoding a large file takes seconds, and must not block readers. The writer needs no lock to read the state,
// so it decodes the file between entries, and the command only swaps the state. If the last chunks share an
// entry with the commit, the file is decoded under the lock; clients avoid that by committing only after every
// chunk was acknowledged.
//
// From levels.Restore on, if the current state is large, the file is only verified here, and the command loads it
// (snapshots_loading.go).
type prepared struct {
	of *upload
	// level and quota are the settings under which the file was decoded.
	level, quota uint64
	size         uint64
	state        *state // nil if err is set, or if the file was only verified
	err          error
}

// prepare decodes or verifies the upload if the entry has a RestoreCommit for it. It does not change the state,
// in case that command is rejected or is a duplicate.
func (s *Store) prepare(entry *trivetpb.Entry) *prepared {
	st, u := s.state, s.state.snapshots.upload
	if u == nil {
		return nil
	}
	s.snapshots.statsBefore = st.stats()
	for _, c := range entry.Commands {
		if r := c.GetRestoreCommit(); r != nil && r.Upload == u.id && r.Size == u.size {
			return s.prepareUpload(st, u, max(st.ClockMS, entry.ClockMs))
		}
	}
	return nil
}

func (s *Store) prepareUpload(st *state, u *upload, clockMS uint64) *prepared {
	p := &prepared{of: u, level: st.Settings.Level, quota: st.Settings.RestoreQuota(), size: u.size}
	if p.level >= levels.Restore && s.snapshots.staged == u && s.snapshots.load.isLarge(st.retainedBytes()) {
		p.err = verifyBackup(u.file(), p.level)
	} else {
		p.state, p.err = readBackup(u.file(), clockMS, p.level, p.quota)
	}
	return p
}

// dropState drops the state in the middle of an entry.
func (a *applier) dropState() *pins {
	a.replace(a.remnant())
	return a.store.drop(a.state, a.store.snapshots.statsBefore)
}

// loadVerified drops the current state, and then builds a new one from the verified file. It releases the
// store's lock while it reads the file.
func (a *applier) loadVerified(u *upload) (*state, error) {
	old := a.dropState()
	a.store.mu.Unlock()
	defer a.store.mu.Lock()
	a.store.reclaim(old)
	return readBackup(u.file(), a.ClockMS, a.Settings.Level, 0)
}

// failEntry fails an entry whose outcome this member cannot determine. Nobody may see the part of it that
// was applied, so the state is dropped, and the returned problem reaches no caller.
func (a *applier) failEntry(err error) *trivetpb.Problem {
	a.dropState()
	a.failure = fmt.Errorf("%w: %w", ErrStateLost, err)
	return NotLoaded()
}

// restoreCommit replaces the state with the staged one. If it rejects the file, the data is unchanged. Either
// way, the upload that the command names is discarded. If this member cannot read the staged file, the whole
// entry fails (failEntry).
//
// Clients see one large write, not a rollback:
//
//   - The new revision exceeds any in either state, and everything before it is compacted, so watchers and
//     readers of older revisions get COMPACTED. Items keep their revisions.
//   - Leases and idempotency keys continue as readBackup describes.
//   - Sessions, locks and pool instances end, because their holders belong to the old state. So do the leases of
//     locks and instances, and their keys.
//   - The next fencing token exceeds all that either state has issued.
//   - The current API tokens stay, so that an old file cannot change permissions.
//   - If the command carries the Unix time, a file from another history also makes the revision and the fencing
//     tokens jump (snapshots_lineage.go).
func (a *applier) restoreCommit(c *trivetpb.RestoreCommit, ready *prepared) *trivetpb.Problem {
	u := a.snapshots.upload
	if u == nil || u.id != c.Upload {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "there is no upload %d, or it was given up", c.Upload)
	}
	a.snapshots.upload = nil
	if u.size != c.Size {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "%d bytes of the file are staged, and it has %d", u.size, c.Size)
	}
	if ready == nil || ready.of != u || ready.size != u.size || ready.level != a.Settings.Level || ready.quota != a.Settings.RestoreQuota() {
		ready = a.store.prepareUpload(a.state, u, a.ClockMS)
	}
	if errors.Is(ready.err, errSpool) {
		return a.failEntry(ready.err)
	}
	if refused, ok := errors.AsType[*trivetpb.Problem](ready.err); ok {
		return refused
	}
	if ready.err != nil {
		if a.Settings.Level >= levels.DetailUncounted && !errors.Is(ready.err, ErrSnapshotVersion) {
			// The result must be deterministic, but the decompressor's error texts depend on the CPU.
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the file cannot be restored: it is corrupt; upload it again, or use another backup")
		}
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the file cannot be restored: %v", ready.err)
	}
	st := ready.state
	if st == nil {
		var err error
		if st, err = a.loadVerified(u); err != nil {
			return a.failEntry(err)
		}
	}
	if quota := a.Settings.RestoreQuota(); quota != 0 && a.usage(st.totals) > quota {
		return trivetpb.Problemf(trivetpb.Code_QUOTA_EXCEEDED, "the file holds %d bytes, and the store's quota is %d", a.usage(st.totals), quota)
	}
	ownPast := a.hasPast(st.seed, st.lineage.Cluster, st.revision, st.nextToken)
	var target uint64
	lineage := a.lineage
	if !ownPast && c.UnixMicros != 0 {
		target = st.jumpTarget(c.UnixMicros)
		lineage = lineage.inherit(st.lineage.Ancestors...).inherit(cmp.Or(st.lineage.Cluster, c.Source))
	}
	st.index, st.ClockMS, st.Settings, st.seed, st.lineage = a.index, a.ClockMS, a.Settings, a.seed, lineage
	st.revision = max(a.revision, st.revision)
	if c.UnixMicros != 0 {
		// Skip a revision. An up-to-date client resumes its watch at the next revision, and must get COMPACTED,
		// but an etcd watch may start at the compact revision itself.
		st.revision++
	}
	st.jumpTo(target)
	st.nextID = max(a.nextID, st.nextID)
	st.nextToken = max(a.nextToken, st.nextToken)
	st.apiTokens.CopyFrom(&a.apiTokens)
	a.replace(st)
	return nil
}

// hasPast reports whether a snapshot with these values is an earlier state of this cluster, and the cluster was
// not rolled back since. The cluster then knows every revision and token issued after the snapshot.
func (st *state) hasPast(seed uint64, cluster string, revision, nextToken uint64) bool {
	return seed == st.seed && cluster == st.lineage.Cluster && revision <= st.revision && nextToken <= st.nextToken
}

// IsOwnPast reports whether a snapshot is an earlier state of this store, so that restoring it needs
// no revision jump.
func (s *Store) IsOwnPast(h *trivetpb.SnapshotHeader) bool {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	return s.state.hasPast(h.Seed, h.Cluster, h.Revision, h.NextToken)
}

// replace swaps the state in the middle of an entry. The changes of the entry's earlier commands are discarded
// with the old state, but the rooms keep what they have left for the end of the entry.
func (a *applier) replace(st *state) {
	st.leases.leaseScratch, st.queues.queueScratch = a.leases.leaseScratch, a.queues.queueScratch
	st.indexes.indexScratch, st.limits.limitScratch = a.indexes.indexScratch, a.limits.limitScratch
	a.state = st
	a.replaced = true
	a.indexes.forgetChanges()
	a.first, a.mark, a.before = 0, 0, st.totals
}
