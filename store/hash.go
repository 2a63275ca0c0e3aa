package store

import (
	"encoding/binary"

	"trivet/store/internal/keyindex"

	"github.com/cespare/xxhash/v2"
)

// The state hash is for comparing members: equal logs give equal hashes, and any difference in a
// live item, or in the numbers beside them, gives another hash except for one chance in 2^64. It
// protects against bugs and flipped bits, not against somebody who looks for collisions.
//
// It has two layers. Each live item has an xxhash64 of everything that a reader can see of it. The
// sum of these, modulo 2^64, does not depend on their order. So a write costs one hash and two
// additions, and a whole store can be checked in one scan. The state's hash combines that sum with
// the revision, the compact revision, the replicated clock and the settings. All of them follow
// from the log, and a store that compacts at another point is as wrong as one that has lost a
// write. Leases, locks, sessions and remembered answers have a sum of their own (restHash), of
// hashes over a few numbers each. The index is left out: members compare hashes at equal indexes,
// and a backup keeps its hash when it is restored into another cluster.

// Every kind of hash begins with a byte of its own, so that one kind never equals another.
const (
	hashState    = 'S'
	hashItem     = 'I'
	hashLease    = 'L'
	hashLock     = 'K'
	hashWaiter   = 'W'
	hashSession  = 'N'
	hashResult   = 'A'
	hashKeyed    = 'D'
	hashUpload   = 'U'
	hashChunk    = 'C'
	hashCounters = 'R'
	hashOwner    = 'O'
	hashLineage  = 'G'

	hashCapacity    = 'c'
	hashPrefixQuota = 'Q'

	hashAPIToken  = 'T'
	hashHadTokens = 't'

	hashIndex      = 'X'
	hashIndexEntry = 'x'
	hashStale      = 's'

	hashPool      = 'P'
	hashPartition = 'p'
	hashInstance  = 'i'
)

// itemHash covers the key, the value and all numbers of the version except Sub and Prev. Lengths
// come first, so that no two items have the same bytes.
func itemHash(key string, v *keyindex.Version) uint64 {
	var header [1 + 4 + 4 + 4*8]byte
	header[0] = hashItem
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

// keepHash is itemHash of a new version, which keeps it if it can.
func keepHash(key string, v *keyindex.Version) uint64 {
	hash := itemHash(key, v)
	v.KeepHash(hash)
	return hash
}

// hashOf is itemHash of a version that may have kept it.
func hashOf(key string, v *keyindex.Version) uint64 {
	if hash := v.KeptHash(); hash != 0 {
		return hash
	}
	return itemHash(key, v)
}

// stateHash is the hash in Stats and in the header of a snapshot. It combines the items' sum, that
// of the rest (restHash), and those numbers of stats that are not counted from items. Numbers that
// are always 0 in the states of earlier versions are left out if they are 0, because members of two
// versions compare their hashes.
func stateHash(sum, rest uint64, stats Stats) uint64 {
	b := make([]byte, 0, 80)
	b = append(b, hashState)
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

// restHash is the part of the state's hash that is not about items: a sum over leases, locks,
// waiters, pools, sessions, remembered answers and the upload, and the numbers from which ids and
// tokens are drawn. If there is none of these it is 0 and left out of the state's hash, which is
// then the same as in versions that did not have them.
func (st *state) restHash() uint64 {
	rest := st.totals.rest + st.lineage.hash() + st.settings.Capacity.hash() + st.quotas.hash()
	for _, x := range st.indexes {
		rest += x.hash()
	}
	if st.upload != nil {
		rest += st.upload.hash()
	}
	if st.seed|st.nextID|st.nextToken != 0 {
		rest += mix(hashCounters, st.seed, st.nextID, st.nextToken)
	}
	if st.hadAPITokens {
		rest += mix(hashHadTokens)
	}
	return rest
}

// ownerHash is the part of a lease's or session's hash that says under which name of an API token it was
// made. It is 0 if there is none, as in versions that had no tokens.
func ownerHash(id uint64, owner string) uint64 {
	if owner == "" {
		return 0
	}
	return mix(hashOwner, id, textHash(owner))
}

func textHash(s string) uint64 { return xxhash.Sum64String(s) }

func bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}
