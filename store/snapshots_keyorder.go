package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
)

// keyOrder checks that a snapshot's versions are sorted, and that each is a valid successor of the previous
// one.
type keyOrder struct {
	in    *snapshotReader
	chain *keyindex.Chain   // the current key's chain; nil before the first key
	last  *keyindex.Version // the current key's latest version; nil between keys
	// lastRead is the ReadRevision of last.
	lastRead uint64
	// scratch and scratchChain serve a reader that keeps no versions. It needs only the last two versions, so
	// it alternates between two slots.
	scratch [2]struct {
		version keyindex.OutOfLineVersion
		value   []byte
	}
	scratchChain keyindex.ScratchChain
}

// add validates a record, and returns its key's chain and its version. It does not link the version into the
// chain. The caller may reuse m.
func (k *keyOrder) add(m *trivetpb.SnapshotVersion) (*keyindex.Chain, *keyindex.Version, error) {
	in := k.in
	key := cast.String(m.Key) // valid until m is reused
	bad := func(what string) (*keyindex.Chain, *keyindex.Version, error) {
		return nil, nil, corruptf("record %d, a version of revision %d: %s", in.records-1, m.ModRevision, what)
	}
	switch {
	case m.HasUnknown(), (m.Evictable || m.Evicted) && in.settings.Level < levels.Eviction:
		return bad("a field is not known")
	case len(key) == 0 || len(key) > MaxKeyBytes:
		return bad("the key's length")
	case len(m.Value) > HardMaxValueBytes:
		return bad("the value's length")
	case m.ModRevision < 2 || m.ModRevision > in.header.Revision:
		return bad("the revision is not one of the store's")
	case m.Deleted && (m.CreateRevision != 0 || m.Version != 0 || m.Lease != 0 || len(m.Value) != 0 || m.Evictable):
		return bad("a tombstone has more than a key and a revision")
	case !m.Deleted && (m.CreateRevision < 2 || m.CreateRevision > m.ModRevision || m.Version < 1):
		return bad("the create revision or the version")
	case !m.Deleted && m.Expired:
		return bad("what is there has not expired")
	case m.Evicted && (!m.Deleted || m.Expired), m.Evictable && !mayBeEvictable(key):
		return bad("it cannot be evicted")
	case m.ReadRevision != 0 && (in.settings.Level < levels.Reads || !m.Evictable || m.ReadRevision <= m.ModRevision || m.ReadRevision > in.header.Revision):
		return bad("its last read")
	}
	before := k.last
	if before == nil || key != k.chain.Key() {
		if k.chain != nil && key <= k.chain.Key() {
			return bad("the key is not after the one before")
		}
		if err := k.finishKey(); err != nil {
			return nil, nil, err
		}
		if before = nil; in.keep == keepLeases {
			k.chain = k.scratchChain.Set(key)
		} else {
			k.chain = keyindex.NewChain(key)
		}
	}
	var prev *keyindex.Version
	if in.keep == keepAll {
		prev = before
	}
	var v *keyindex.Version
	switch numbers := (keyindex.Numbers{Create: m.CreateRevision, Number: m.Version, Lease: m.Lease, Evictable: m.Evictable}); {
	case m.Deleted:
		v = keyindex.NewTombstone(prev, m.ModRevision, m.Sub, keyindex.Expired*keyindex.Reason(cast.Bit(m.Expired))|keyindex.Evicted*keyindex.Reason(cast.Bit(m.Evicted)))
	case in.keep == keepLeases:
		s := &k.scratch[in.versions%2]
		s.value, m.Value = m.Value, s.value
		v = s.version.Set(m.ModRevision, m.Sub, numbers, s.value)
	default:
		v = keyindex.NewVersion(prev, m.ModRevision, m.Sub, numbers, m.Value)
		if v.Flags&keyindex.IsOutOfLine != 0 {
			m.Value = nil // the version retains it
		}
	}
	retained := v.Mod > in.header.CompactRevision
	created := v.Create() == v.Mod && v.Number() == 1
	switch {
	case before != nil && v.Mod < before.Mod,
		before != nil && v.Mod == before.Mod && (v.Sub <= before.Sub || in.refusesLeftover(levels.OneVersion)):
		return bad("it is not after the version before")
	case before != nil && k.lastRead != 0:
		return bad("the version before has a last read")
	case before != nil && !retained:
		return bad("it is not the first of its key, and not after the compact revision")
	case !before.Live() && m.Deleted:
		return bad("it deletes what is not there")
	case before.Live() && !m.Deleted && (v.Create() != before.Create() || v.Number() != before.Number()+1):
		return bad("it does not follow from the version before")
	case !before.Live() && !m.Deleted && retained && !created:
		return bad("its creation is missing")
	}
	if retained && in.bounds.strict && in.positions.n >= maxRetainedChanges {
		return bad("there is more history than is ever retained")
	}
	if retained && !in.positions.add(v.Mod-in.header.CompactRevision, v.Sub) {
		return bad("it is too far from the compact revision")
	}
	in.versions++
	k.last, k.lastRead = v, m.ReadRevision
	return k.chain, v, nil
}

// finishKey adds the current key's newest version to the totals, and attaches the key to its lease. Older
// versions may name leases that no longer exist.
func (k *keyOrder) finishKey() error {
	if !k.last.Live() {
		k.last = nil
		return nil
	}
	if k.in.rest.indexes.isStale(k.chain.Key()) {
		return corruptf("a key of revision %d is also a stale document", k.last.Mod)
	}
	bytes := itemBytes(k.chain.Key(), k.last)
	ends := false
	if id := k.last.Lease(); id != 0 {
		l, keys := k.in.attach(id, k.chain.Key())
		if keys == 0 {
			return corruptf("a key of revision %d has the lease %d, which does not exist", k.last.Mod, id)
		}
		limit := MaxLeaseKeys
		if l.pool != "" {
			limit += MaxPartitions + 1 // the instance's pool keys do not count toward the limit
		}
		if keys > limit {
			return corruptf("lease %d has more than %d keys", id, limit)
		}
		ends = l.holds()
	}
	indexed := k.in.indexKey(k.chain, k.last, ends)
	k.in.countJobKey(k.chain.Key())
	k.in.totals.keys++
	k.in.totals.evictables += int(cast.Bit(k.last.Evictable()))
	k.in.totals.bytes += bytes
	k.in.totals.padding += paddingOf(k.chain.Key(), k.last)
	k.in.totals.sum += keepHash(k.chain.Key(), k.last)
	k.in.totals.addLastRead(k.chain.Key(), k.lastRead)
	k.in.lastRead = k.lastRead
	k.in.foundQuotas.charge(k.chain.Key(), nil, k.last)
	k.in.countChildKey(k.chain.Key(), k.last, ends)
	if !ends {
		k.in.backup += bytes + indexed
		k.in.restoredQuotas.charge(k.chain.Key(), nil, k.last)
	}
	k.last = nil
	return k.in.checkBounds()
}
