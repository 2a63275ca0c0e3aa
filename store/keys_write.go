package store

import (
	"bytes"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
)

// Every change of a key goes through write, erase or undo, which maintain all that is derived from keys:
// totals, quotas, leases, queues, indexes and the order of eviction. write and erase also charge the work.
//
// A key changes at most once in a revision. Operations check that with writable, and keys_steps.go combines the
// repeated writes of a transaction. The end of a lease cannot be rejected, so it only deletes keys. Any resulting
// writes are left to settleJobs, which also checks for an earlier change, or to pools.Writer.Reconcile, which starts a
// new revision.

// writable rejects a write to a key that a pool reserves, or that the command has already written or deleted.
// Check finds most duplicate writes in advance, but not those of touches or job operations. c is the key's
// chain, or nil.
func (a *applier) writable(key string, c *keyindex.Chain) *trivetpb.Problem {
	if v := c.Newest(); v != nil && v.Mod > a.revision {
		return trivetpb.Problemf(trivetpb.Code_DUPLICATE_KEY, "another operation of the transaction also writes or deletes key %q", key)
	}
	return a.pools.Reserved(key)
}

// owned returns a value that write may retain. It clones a value that is too long for write to copy.
func owned(value []byte) []byte {
	if len(value) > keyindex.LongestCopied {
		return bytes.Clone(value)
	}
	return value
}

// keptValue returns the value of v for the key's next version, which can share it because it is immutable. It
// charges for hashing the value, whose size the size of the entry does not limit.
func (a *applier) keptValue(v *keyindex.Version) []byte {
	if a.Settings.Level >= levels.KeptValues {
		a.meter(uint64(v.ValueLen()) / hashedPerWork)
	}
	return v.Bytes()
}

// write stores a new version of a key and returns it. c is the key's chain, or nil. A long value is retained
// rather than copied; see owned. A command may write each key only once. An evictable key stays evictable.
func (a *applier) write(key string, c *keyindex.Chain, value []byte, lease uint64) *keyindex.Version {
	return a.writeMarked(key, c, value, lease, c.Newest().Evictable())
}

// writeMarked is like write, but says whether the key is evictable.
func (a *applier) writeMarked(key string, c *keyindex.Chain, value []byte, lease uint64, evictable bool) *keyindex.Version {
	a.meter(keyWork)
	old := c.Newest()
	mod := a.revision + 1
	n := a.nextNumbers(old, lease, evictable)
	if old.Live() {
		a.totals.bytes -= itemBytes(key, old)
		a.totals.padding -= paddingOf(key, old)
		a.totals.sum -= hashOf(key, old)
	} else {
		a.removeStaleOf(key)
		a.totals.keys++
		if c == nil {
			c = keyindex.NewChain(key)
			a.keys.addChain(c)
		} else {
			a.keys.removeTombstone(c)
		}
	}
	if was := leaseOf(old); was|lease != 0 {
		a.moveLease(c.Key(), was, lease)
	}
	v := keyindex.NewVersion(old, mod, uint32(a.keys.history.changes.n-a.mark), n, value)
	a.totals.bytes += itemBytes(key, v)
	a.totals.padding += paddingOf(key, v)
	a.chargeQuotas(key, old, v)
	if evictable || old.Evictable() {
		a.trackEvictable(c, old, v)
	}
	a.totals.sum += keepHash(key, v)
	a.keys.history.changes.push(c, v) // v is complete: Views may read it from here on
	a.reindex(c, v)
	a.jobKeyChanged(c, int(cast.Bit(!old.Live())))
	return v
}

// nextNumbers returns the metadata of the version that follows old.
func (a *applier) nextNumbers(old *keyindex.Version, lease uint64, evictable bool) keyindex.Numbers {
	if old.Live() {
		return keyindex.Numbers{Create: old.Create(), Number: old.Number() + 1, Lease: lease, Evictable: evictable}
	}
	return keyindex.Numbers{Create: a.revision + 1, Number: 1, Lease: lease, Evictable: evictable}
}

// erase writes a tombstone over old, the live head of the chain.
func (a *applier) erase(c *keyindex.Chain, old *keyindex.Version) {
	a.eraseFor(keyindex.Expired*keyindex.Reason(cast.Bit(a.expiring)), c, old)
}

func (a *applier) eraseFor(reason keyindex.Reason, c *keyindex.Chain, old *keyindex.Version) {
	a.meter(keyWork)
	v := keyindex.NewTombstone(old, a.revision+1, uint32(a.keys.history.changes.n-a.mark), reason)
	if lease := old.Lease(); lease != 0 {
		a.moveLease(c.Key(), lease, 0)
	}
	a.totals.keys--
	a.totals.bytes -= itemBytes(c.Key(), old)
	a.totals.padding -= paddingOf(c.Key(), old)
	a.chargeQuotas(c.Key(), old, nil)
	if old.Evictable() {
		a.trackEvictable(c, old, nil)
	}
	a.totals.sum -= hashOf(c.Key(), old)
	a.keys.history.changes.push(c, v)
	a.keys.addTombstone(c)
	a.indexes.noteErased(c)
	a.jobKeyChanged(c, -1)
}

// undo reverts the current command's changes in reverse order.
func (a *applier) undo() {
	changes := &a.keys.history.changes
	for i := changes.n - 1; i >= a.mark; i-- {
		undone := changes.at(i)
		c, v := undone.chain, undone.v
		a.undoCharge(undone)
		if is, was := leaseOf(v), leaseOf(v.Prev()); is|was != 0 {
			a.moveLease(c.Key(), is, was)
		}
		switch {
		case v.Prev() == nil:
			a.keys.removeChain(c)
		case !v.Live():
			a.keys.removeTombstone(c)
		case !v.Prev().Live():
			a.keys.addTombstone(c)
		}
		if v.Prev() != nil {
			c.Head.Store(v.Prev())
		}
		a.jobKeyChanged(c, int(cast.Bit(v.Prev().Live()))-int(cast.Bit(v.Live())))
	}
	changes.truncate(a.mark)
	a.undoIndexChanges()
	a.ungrant()
	a.queues.undo()
	a.totals, a.nextID = a.before, a.nextIDBefore
}
