package store

import (
	"slices"

	"trivet/internal/sizing"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
)

// Some items take more memory than they count as live data, or will once their job fails. The difference
// is the reserve. From levels.Reserve, an automatic quota allows up to twice as much data as before, less the
// reserve, but never less than before (sizing.Capacity). Fixed, prefix and disk limits ignore the reserve.
// So raising the level cannot fill a store.
//
// The reserve is derived from the keys and leases. TestHeapUsageStaysWithinTheQuotaAccounting compares it with
// the heap. It is part of the state machine, and may change only with a feature level.

// allocationSizes are the size classes of Go 1.27 from 480 bytes up, which is about where values stop fitting
// into a keyindex record. Above the last class, the allocator uses whole pages.
var allocationSizes = [...]int{
	480, 512, 576, 640, 704, 768, 896, 1024, 1152, 1280, 1408, 1536, 1792, 2048, 2304, 2688, 3072, 3200, 3456, 4096, 4864, 5376, 6144, 6528,
	6784, 6912, 8192, 9472, 9728, 10240, 10880, 12288, 13568, 14336, 16384, 18432, 19072, 20480, 21760, 24576, 27264, 28672, 32768,
}

const pageBytes = 8192

// paddingOf returns what the allocator adds to an item. itemOverheadBytes already covers the padding of small
// keys and values.
func paddingOf(key string, v *keyindex.Version) uint64 {
	return padding(len(key)) + padding(v.ValueLen())
}

func padding(size int) uint64 {
	if size <= allocationSizes[0] {
		return 0
	}
	if i, _ := slices.BinarySearch(allocationSizes[:], size); i < len(allocationSizes) {
		return uint64(allocationSizes[i] - size)
	}
	return uint64(-size & (pageBytes - 1))
}

// reserve returns the memory that the state may need beyond its charge.
//
// From the moment a job is enqueued, the reserve includes room for its tries/ID key and for one TTL. Attempts
// ignore the quota and use that room, so failing jobs do not lower the quota. A unique key reserves as much as
// a group.
func (st *state) reserve(t totals) uint64 {
	r := t.retries
	laterTTLs := r.jobs - min(r.jobs, t.ttls, r.timed)
	later := uint64(max(r.maxBytes-r.triedBytes, 0)) + uint64(laterTTLs)*ttlHeapBytes + uint64(r.uniques)*(groupHeapBytes-uniqueHeapBytes)
	later += uint64(t.evictables) * lastReadHeapBytes * cast.Bit(st.Settings.Level >= levels.Reads) // so that no read lowers the quota
	_, dated := st.leases.counts()
	return t.dataHeapBytes(dated, st.queues.count(), st.limits.childQuotas.heapBytes()) + later - st.charged(t)
}

// quota returns the limit of st.charged(t); 0 for none.
func (st *state) quota(t totals) uint64 {
	if !st.Settings.Reserves() {
		return st.Settings.Quota()
	}
	return st.Settings.QuotaAfterReserve(st.reserve(t))
}

// Quota returns the effective limit of Bytes; 0 for none. It is Settings.Quota, unless ReservedBytes
// lowers that.
func (s Stats) Quota() uint64 { return s.Settings.QuotaAfterReserve(s.ReservedBytes) }

// Reserve returns ReservedBytes, or sizing.UnknownReserve if the state's feature level has no reserve.
func (s Stats) Reserve() uint64 {
	if s.Settings.Level < levels.Reserve {
		return sizing.UnknownReserve
	}
	return s.ReservedBytes
}

// CapacityOf returns the live data that a member with the given memory limit and disk size can hold in addition
// to ReservedBytes. A size of 0 limits nothing.
func (s Stats) CapacityOf(memory, disk uint64) uint64 {
	if s.Settings.Level < levels.Reserve {
		return sizing.BaseCapacity(memory, disk)
	}
	return sizing.Capacity(memory, disk, s.ReservedBytes)
}
