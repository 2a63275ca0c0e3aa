package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// Reads do not pass through the log, so members report them afterwards (limits_readtracker.go). A report sets the last
// read of its keys to the current revision, which moves them to the end of the order of eviction. It changes nothing
// that a client can read.
//
// Between commands, only a live evictable key has a last read, and it is after the key's last write.
//
// The constants are part of the state machine and must never change.
const (
	// maxReportKeys and maxReportBytes limit the number and the total length of a report's keys.
	maxReportKeys, maxReportBytes = 512, 64 << 10
	// lastReadWork is for each key of a report.
	lastReadWork = 48
	// lastReadHeapBytes is the memory of a last read.
	lastReadHeapBytes = 48
)

const readReportsFeature = "reports of reads"

func checkReadReport(c *trivetpb.ReadReport) *trivetpb.Problem {
	bytes := 0
	for _, key := range c.Keys {
		bytes += len(key)
	}
	if len(c.Keys) > maxReportKeys || bytes > maxReportBytes {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a report of reads may have %d keys of %d bytes in total", maxReportKeys, maxReportBytes)
	}
	return nil
}

// readReport skips the keys that are no longer evictable, or that were already used in this revision.
func (a *applier) readReport(report *trivetpb.ReadReport) *trivetpb.Problem {
	if a.Settings.Level < levels.Reads {
		return levels.Unsupported(readReportsFeature)
	}
	work := uint64(len(report.Keys)) * lastReadWork
	if p := a.budget.afford(work); p != nil {
		return p
	}
	a.meter(work)
	a.limits.reportedReads += uint64(len(report.Keys))
	for _, name := range report.Keys {
		c := a.keys.find(cast.String(name))
		if v := c.Newest(); v.Evictable() && v.Mod < a.revision {
			key := c.Key()
			before, _ := a.limits.lastReads.Get(key)
			a.totals.removeLastRead(key, before)
			a.totals.addLastRead(key, a.revision)
			a.limits.lastReads.Set(key, a.revision)
			a.limits.groupOf(key).treeFor(itemBytes(key, v)).SetRevision(key, a.revision)
		}
	}
	return nil
}

// forgetReads removes the last reads of the keys that have changed since mark. It cannot be undone.
func (a *applier) forgetReads() {
	for c := range a.keys.changesFrom(a.mark) {
		if a.totals.lastReads == 0 {
			return
		}
		if c.v.Prev().Evictable() {
			if revision, ok := a.limits.lastReads.Get(c.chain.Key()); ok {
				a.meter(keyWork)
				a.totals.removeLastRead(c.chain.Key(), revision)
				a.limits.lastReads.Remove(c.chain.Key())
			}
		}
	}
}

// loadEvictable adds an evictable key of a snapshot, with its last read or 0. Keys must be added in order, and
// groupLoaded must follow.
func (st *state) loadEvictable(c *keyindex.Chain, lastRead uint64) {
	st.addEvictable(&st.limits.evictables.main, c, c.Newest(), max(c.Newest().Mod, lastRead))
	if lastRead != 0 {
		btrees.Of(st.limits.lastReads.Map).Load(c.Key(), lastRead)
		st.totals.addLastRead(c.Key(), lastRead)
	}
}

// lastUse returns the revision of an evictable version's write or last read, whichever is later.
func lastUse(key string, v *keyindex.Version, lastReads *btrees.Map[string, uint64]) uint64 {
	revision, _ := btrees.Of(lastReads).Get(key)
	return max(v.Mod, revision)
}

// lastRead returns the last read of a key whose newest version is given, or 0.
func (v *View) lastRead(key string, newest *keyindex.Version) (revision uint64) {
	if newest.Evictable() {
		revision, _ = btrees.Of(v.lastReads).Get(key)
	}
	return revision
}

// addLastRead, removeLastRead and lastReadHash take revision 0 for a key without a last read.
func (t *totals) addLastRead(key string, revision uint64) {
	t.sum += lastReadHash(key, revision)
	t.lastReads += int(cast.Bit(revision != 0))
}

func (t *totals) removeLastRead(key string, revision uint64) {
	t.sum -= lastReadHash(key, revision)
	t.lastReads -= int(cast.Bit(revision != 0))
}

func lastReadHash(key string, revision uint64) uint64 {
	if revision == 0 {
		return 0
	}
	return statehash.Mix(statehash.LastRead, statehash.OfText(key), revision)
}
