package store

import (
	"io"

	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// backupBounds limits the decoded size of a backup. The file size is no guide: 100 KB can decompress to
// gigabytes of keys. The zero value has no limits.
type backupBounds struct {
	// strict limits the history to maxRetainedChanges, and revisions and tokens to maxBackupRevision. It also
	// rejects records that are nested too deeply.
	strict bool
	// quota limits the live keys, as Stats.Bytes counts them. memory limits the leases, which even verification
	// keeps. 0 means no limit.
	quota, memory uint64
}

// maxRetainedChanges is an upper bound on the length of the history, since each change counts more than
// itemOverheadBytes.
const maxRetainedChanges = MaxHistoryBytes / itemOverheadBytes

// maxBackupRevision is the greatest revision, and the greatest lock token, in a backup that can be
// restored: half of what every JSON parser represents exactly. The wall clock, to which revisions
// jump, reaches it in the year 2112.
const maxBackupRevision = 1 << 52

// CheckBackup verifies a snapshot and checks that a RestoreCommit would accept it, without building
// its state. memory is the process's memory limit, or 0 if unknown.
//
// It returns the errors of VerifySnapshot or a *trivetpb.Problem: QUOTA_EXCEEDED if the keys exceed
// the memory or, below levels.Restore, the quota; BAD_REQUEST if the cluster has not reached the level
// that the file needs, which is temporary in a new cluster.
func (s *Store) CheckBackup(r io.Reader, memory uint64) (*SnapshotInfo, error) {
	in, err := openSnapshot(r, Level)
	if err != nil {
		return nil, err
	}
	s.mu.rLockNow()
	settings := s.state.Settings
	s.mu.RUnlock()
	in.bounds = backupBounds{strict: true, quota: settings.RestoreQuota(), memory: memory}
	info, err := in.verify()
	if err == nil && info.Header.Settings.Level > settings.Level {
		return nil, trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the file is of level %d, and the cluster has level %d until all members are upgraded and, if the level is held, trivet cluster finalize is run", info.Header.Settings.Level, settings.Level)
	}
	if err == nil && settings.Level < in.leftoversLevel {
		return nil, trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the file is intact, but restoring it needs level %d, and the cluster has level %d: upgrade all members, run trivet cluster finalize if the level is held, and retry", in.leftoversLevel, settings.Level)
	}
	if err == nil && memory != 0 && in.backup > memory {
		needed, _ := sizing.RestoreNeeds(info.FileBytes, info.HeapBytes)
		return nil, trivetpb.Problemf(trivetpb.Code_QUOTA_EXCEEDED, beyondMemory+"; the restore needs %d MiB", memory, needed>>20+1)
	}
	return info, err
}

// openBackup opens a snapshot with the checks of a RestoreCommit at this level.
func openBackup(r io.Reader, level, quota uint64) (*snapshotReader, error) {
	in, err := openSnapshot(r, level)
	if err != nil {
		return nil, err
	}
	in.commitLevel = &level
	if level >= levels.Bounded {
		in.bounds = backupBounds{strict: true, quota: quota}
	}
	return in, nil
}

// verifyBackup returns the error that readBackup would return without a quota. It needs levels.Restore.
func verifyBackup(r io.Reader, level uint64) error {
	in, err := openBackup(r, level, 0)
	if err == nil {
		_, err = in.verify()
	}
	return err
}

// readBackup builds the state that a RestoreCommit installs. It keeps the newest version of each key, and
// restarts the TTLs of leases and idempotency keys at clockMS. From levels.Restore, delays and key TTLs, which
// nobody is expected to renew, keep their remaining time and their deadlines in Unix time. Locks, instances
// and sessions are validated and dropped. A file of a level above the state's gets the error that a release of that level would return, so
// that all members agree.
//
// It never builds a state larger than the quota. From levels.Bounded on, it returns a *trivetpb.Problem at the
// first key beyond the quota. Below that level it reads the whole file, as the first releases did, because a
// later record may cause another error. The returned state then has no keys, only their total size.
func readBackup(r io.Reader, clockMS, level, quota uint64) (*state, error) {
	in, err := openBackup(r, level, quota)
	if err != nil {
		return nil, err
	}
	defer in.close()
	in.keep = keepBackup
	st := newState()
	st.Settings.Level = level
	var last *keyindex.Chain
	beyond := false
	finishKey := func() {
		if beyond {
			return
		}
		v := last.Newest()
		if !v.Live() {
			return
		}
		if l, ok := in.rest.leases.get(v.Lease()); ok && l.holds() {
			return // the key ends with its lock or instance, which is not restored
		}
		st.keys.load(last)
		if v.Evictable() {
			st.loadEvictable(last, in.lastRead)
		}
		st.totals.keys++
		st.totals.bytes += itemBytes(last.Key(), v)
		st.totals.padding += paddingOf(last.Key(), v)
		st.totals.sum += hashOf(last.Key(), v)
	}
	err = in.readAll(func(c *keyindex.Chain, v *keyindex.Version) {
		if c != last {
			finishKey()
			last = c
			if quota != 0 && in.backup > quota && !beyond {
				beyond = true
				st.keys = newKeyRoom()
			}
		}
		if !beyond {
			c.Head.Store(v)
		}
	})
	if err != nil {
		return nil, in.explain(err)
	}
	if beyond {
		st.totals.bytes = in.backup
		return st, nil
	}
	finishKey()
	st.keys.finishLoad()
	in.loadIndexes(st)
	st.loadQueues()
	in.restoreQuotas(st)
	st.queues.loadHeader(in.header)
	st.revision = in.header.Revision
	st.nextID, st.nextToken = in.header.NextId, in.header.NextToken
	st.seed, st.lineage = in.rest.seed, in.rest.lineage
	st.ClockMS = clockMS
	in.moveLeases(st)
	if in.leftoversLevel != 0 {
		st.dropEmptyTTLs()
	}
	st.leases.loadDatedKeys()
	st.pools.CopyFrom(&in.rest.pools)
	st.sessions.TakeKeys(&in.rest.sessions)
	return st, nil
}

// checkBounds checks what was read so far against in.bounds. in.rest has no keys, so until the end of the file
// its usage is only the charge for TTLs.
func (in *snapshotReader) checkBounds() error {
	switch b, ttls := &in.bounds, in.rest.totals.usage(ledger.MaxLeases); {
	case b.quota != 0 && in.backup+ttls > b.quota:
		return trivetpb.Problemf(trivetpb.Code_QUOTA_EXCEEDED, "the file holds more than the store's quota, %d bytes: raise the quota on all nodes, or restore another file", b.quota)
	case b.memory != 0 && ttls > b.memory:
		return trivetpb.Problemf(trivetpb.Code_QUOTA_EXCEEDED, beyondMemory, b.memory)
	}
	return nil
}

const beyondMemory = "the file holds more than the %d bytes of memory that this member may use"
