package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/levels"
	"trivet/store/internal/pools"
	"trivet/store/internal/sessions"
	"trivet/store/internal/validate"
)

// section identifies a kind of record. Sections must appear in this order.
type section int

const (
	sectionHeader section = iota
	sectionIndexes
	sectionQuotas
	sectionStale
	sectionLeases
	sectionVersions
	sectionClocks
	sectionLocks
	sectionPools
	sectionSessions
	sectionKeyed
	sectionUpload
	sectionAPITokens
)

// keepMode selects how much a reader retains.
type keepMode int

const (
	// keepLeases keeps the minimum for verification: summaries of per-key leases, all other leases (including
	// those of locks) without their keys, and idempotency keys without their results.
	keepLeases keepMode = iota
	// keepBackup keeps what a RestoreCommit needs: leases with their keys, and idempotency keys with their
	// results.
	keepBackup
	keepAll
)

// nonKeyReader reads and validates all records other than key versions and clocks, and builds a state without
// keys from them. Records that the keep mode excludes are only counted, because a small file can hold a huge
// number of these records.
//
// Its add methods return what is wrong with a record, or "".
type nonKeyReader struct {
	rest    *state
	keep    keepMode
	section section
	// asState applies all checks of keepAll, even if the reader keeps less. Without it, the parts of a backup
	// that a restore drops get fewer checks.
	asState bool
	load    LoadOptions
	// commitLevel is the level of the RestoreCommit that reads the file; nil for other readers.
	commitLevel *uint64
	// leftoversLevel is the first level that can restore the file's leftovers; 0 if it has none.
	leftoversLevel uint64
	// attached counts the keys of each lease that is not in ttls. It is used only with keepLeases.
	attached btrees.Map[uint64, int]
	ttls     ttlSummaries // the per-key leases; used only with keepLeases
	leases   [2]int       // the numbers of leases that count toward ledger.MaxLeases: those without a lock, and those with one
	// indexLoads is parallel to rest.indexes.
	indexLoads []indexLoad
	backlog    indexBacklog
	values     []byte // scratch space for an index entry's values, if the entries are not kept
	locks      int
	waiters    int

	// foundQuotas recounts rest.quotas. restoredQuotas counts only the keys that a restore keeps.
	foundQuotas, restoredQuotas prefixQuotas
	// childLoads is parallel to rest.childQuotas.
	childLoads []childLoad

	lastLease uint64
	lastLock  string
	lastQueue int // waiters in the last lock record
	lastToken uint64
	sessions  *sessions.Loader
	lastStale string
	pools     *pools.Loader
	tokens    btrees.Map[uint64, struct{}]
}

// addNonKeyRecord adds a record of any section except versions and clocks.
func (in *snapshotReader) addNonKeyRecord(m *trivetpb.SnapshotRecord) error {
	if in.format < 2 {
		return corruptf("record %d is of no kind that format %d has", in.records-1, in.format)
	}
	at := sectionLeases
	var bad string
	switch r := m.Record.(type) {
	case *trivetpb.SnapshotRecord_Lease:
		bad = in.addLease(r.Lease)
		if err := in.checkBounds(); err != nil {
			return err
		}
	case *trivetpb.SnapshotRecord_Index:
		at, bad = sectionIndexes, in.addIndex(r.Index)
	case *trivetpb.SnapshotRecord_Quota:
		at, bad = sectionQuotas, in.addQuota(r.Quota)
	case *trivetpb.SnapshotRecord_Stale:
		at, bad = sectionStale, in.addStale(r.Stale)
	case *trivetpb.SnapshotRecord_Lock:
		at, bad = sectionLocks, in.addLock(r.Lock)
	case *trivetpb.SnapshotRecord_Pool:
		at, bad = sectionPools, in.pools.AddPool(r.Pool)
	case *trivetpb.SnapshotRecord_Instance:
		at, bad = sectionPools, in.pools.AddInstance(r.Instance)
	case *trivetpb.SnapshotRecord_Session:
		at, bad = sectionSessions, in.addSession(r.Session)
	case *trivetpb.SnapshotRecord_Answer:
		at, bad = sectionSessions, ""
		if r.Answer.GetSession() == 0 {
			at = sectionKeyed
		}
		bad = in.sessions.AddResult(r.Answer)
	case *trivetpb.SnapshotRecord_Upload:
		at, bad = sectionUpload, in.addUpload(r.Upload)
	case *trivetpb.SnapshotRecord_Token:
		at, bad = sectionAPITokens, in.rest.apiTokens.Load(r.Token)
	default:
		bad = "it is of no kind that belongs here"
	}
	if err := in.enter(at); err != nil {
		return err
	}
	if bad != "" {
		return corruptf("record %d: %s", in.records-1, bad)
	}
	return nil
}

// enter moves to a section, and fails if a later one has already begun.
func (in *snapshotReader) enter(at section) error {
	if at < in.section {
		return corruptf("record %d is out of place", in.records-1)
	}
	in.section = at
	return nil
}

func (in *nonKeyReader) addSession(m *trivetpb.SnapshotSession) string {
	bad := in.sessions.AddSession(m)
	if bad == "" && in.hasLease(m.Id) && in.refusesLeftover(levels.Leftovers) {
		return "a session has the id of a lease"
	}
	return bad
}

func (in *nonKeyReader) addUpload(m *trivetpb.SnapshotUpload) string {
	u := in.rest.snapshots.upload
	if u == nil {
		u = &upload{id: m.GetUpload(), deadlineMS: m.GetDeadlineMs()}
		in.rest.snapshots.upload = u
	}
	switch {
	case m == nil || validate.HasUnknown(m):
		return "an upload has a field that is not known"
	case checkChunk(&trivetpb.RestoreChunk{Data: m.Data}) != nil || !in.rest.mayStage(u.size+uint64(len(m.Data))):
		return "the size of an upload's chunk"
	case m.Upload != u.id || m.DeadlineMs != u.deadlineMS || m.Offset != u.size:
		return "an upload's chunk is not that after the one before"
	case !in.rest.ValidDeadline(m.DeadlineMs, uploadMS):
		return "an upload's deadline"
	}
	u.add(m.Data)
	if in.keep != keepAll {
		u.chunks = nil
	} else {
		u.spill(&in.load, in.rest.Settings.Level)
	}
	return ""
}

// finishNonKeyRecords checks the invariants that need the whole file.
func (in *nonKeyReader) finishNonKeyRecords() error {
	if err := in.verifyLeases(in.pools.Finish()); err != nil {
		return err
	}
	if err := in.verifyIndexes(); err != nil {
		return err
	}
	return in.verifyQuotas()
}
