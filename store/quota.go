package store

import (
	"slices"

	"trivet/trivetpb"
)

// TTLOverheadBytes is what the quota charges for each key with a TTL beyond the first MaxLeases.
// Those are free because they were below LevelData, so an upgrade cannot fill a store. With an
// automatic quota, fewer are free on small machines.
const TTLOverheadBytes = 256

// usage returns the bytes that count toward the quota.
func (st *state) usage(t totals) uint64 { return t.usage(int(st.scaled(MaxLeases))) }

func (t totals) usage(freeTTLs int) uint64 {
	return t.bytes + t.indexBytes + uint64(max(t.ttls-freeTTLs, 0))*TTLOverheadBytes
}

// overQuota rejects a command that increases the usage beyond the quota. Deleting and shrinking are
// therefore always possible, and a transaction is judged as a whole.
func (a *applier) overQuota(op *trivetpb.Op) *trivetpb.Problem {
	quota, now := a.settings.Quota(), a.totals
	if quota == 0 || a.usage(now) <= quota || drainsQueue(op) {
		return nil
	}
	now.ttls -= a.endingOrphans()
	if a.usage(now) <= max(quota, a.usage(a.before)) {
		return nil
	}
	return problemf(trivetpb.Code_QUOTA_EXCEEDED, "the store would hold %d bytes, and its quota is %d%s", a.usage(now), quota, a.settings.quotaCause())
}

// drainsQueue reports whether workers need the operation to empty a queue in a full store. It can
// exceed the quota by two small keys and a lease per job.
func drainsQueue(op *trivetpb.Op) bool {
	return op.GetReceive() != nil || op.GetJob().GetAction() == trivetpb.JobOp_NACK
}

// endingOrphans returns the number of leases that endOrphans would end now.
func (a *applier) endingOrphans() (n int) {
	ending := slices.Clone(a.orphans)
	slices.Sort(ending)
	for _, id := range slices.Compact(ending) {
		if l, ok := a.leases.get(id); ok && l.run.keys.Len() == 0 {
			n++
		}
	}
	return n
}
