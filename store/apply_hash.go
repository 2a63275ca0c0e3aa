package store

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"trivet/store/internal/keyindex"
	"trivet/store/internal/statehash"
)

// Members compare the state hash to detect divergence. Equal logs give equal hashes, and different states
// collide with a probability of 2^-64. It protects against bugs and bit flips, not against deliberate
// collisions.
//
// Each live item has an xxhash64 of everything that a reader can see. Their sum modulo 2^64 is independent of
// order, so a write costs one hash and two additions, and a scan can verify the whole store. Leases, locks,
// sessions, cached results and the like have a second sum (restHash).
//
// The state hash combines both sums with the revision, the compact revision, the replicated clock and the
// settings. The log determines all of these, so a member that compacts at another point has diverged too. The
// log index is excluded: members compare hashes at equal indexes, and a backup keeps its hash in another
// cluster.

// itemHash covers the key, the value and the version's metadata, except Sub and Prev. The lengths come first,
// so the encoding is unambiguous.
func itemHash(key string, v *keyindex.Version) uint64 {
	var header [1 + 4 + 4 + 4*8]byte
	if header[0] = statehash.Item; v.Evictable() {
		header[0] = statehash.Evictable
	}
	binary.LittleEndian.PutUint32(header[1:], uint32(len(key)))
	binary.LittleEndian.PutUint32(header[5:], uint32(v.ValueLen()))
	binary.LittleEndian.PutUint64(header[9:], v.Create())
	binary.LittleEndian.PutUint64(header[17:], v.Mod)
	binary.LittleEndian.PutUint64(header[25:], v.Number())
	binary.LittleEndian.PutUint64(header[33:], v.Lease())
	var d xxhash.Digest
	d.Reset()
	_, _ = d.Write(header[:])
	_, _ = d.WriteString(key)
	_, _ = d.Write(v.Bytes())
	return d.Sum64()
}

// keepHash returns the itemHash of a new version, and caches it in the version if there is space.
func keepHash(key string, v *keyindex.Version) uint64 {
	hash := itemHash(key, v)
	v.KeepHash(hash)
	return hash
}

// hashOf returns a version's itemHash, from its cache if possible.
func hashOf(key string, v *keyindex.Version) uint64 {
	if hash := v.KeptHash(); hash != 0 {
		return hash
	}
	return itemHash(key, v)
}

// stateHash returns the hash in Stats and in a snapshot's header. It combines the item sum, restHash, and the
// revision, compact revision, clock and settings in stats. Fields that older releases lack are omitted when 0,
// so that members of different releases agree.
func stateHash(sum, rest uint64, stats Stats) uint64 {
	b := make([]byte, 0, 80)
	b = append(b, statehash.State)
	for _, n := range [...]uint64{
		sum, stats.Revision, stats.CompactRevision, stats.ClockMS,
		stats.Settings.HistoryMS, stats.Settings.HistoryRevisions, stats.Settings.QuotaBytes,
	} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	if rest != 0 || stats.Settings.Level != 0 {
		b = binary.LittleEndian.AppendUint64(b, rest)
	}
	if stats.Settings.Level != 0 {
		b = binary.LittleEndian.AppendUint64(b, stats.Settings.Level)
	}
	return xxhash.Sum64(b)
}

// restHash is the part of the state hash that covers everything except items: leases, locks, waiters, pools,
// sessions, cached results, indexes, the upload, and the ID and token counters, among others. It is 0 if there
// are none, so the state hash then matches that of releases without them.
func (st *state) restHash() uint64 {
	rest := st.totals.rest + st.indexes.hash() + st.limits.hash() + st.snapshots.hash() +
		st.apiTokens.Hash() + st.sessions.Hash() + st.pools.Hash() + st.lineage.hash() + st.Settings.Capacity.Hash()
	if st.seed|st.nextID|st.nextToken != 0 {
		rest += statehash.Mix(statehash.Counters, st.seed, st.nextID, st.nextToken)
	}
	return rest
}
