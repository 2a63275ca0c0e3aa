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
func (st *state) usage(t totals) uint64 {
	if st.settings.Level >= levelRetryReserve {
		t.bytes += uint64(max(t.retries.bytes, 0))
		t.ttls += max(t.retries.ttls, 0)
	}
	return st.stored(t)
}

// stored is usage without the retryReserve.
func (st *state) stored(t totals) uint64 { return t.usage(int(st.scaled(MaxLeases))) }

func (t totals) usage(freeTTLs int) uint64 {
	return t.bytes + t.indexBytes + uint64(max(t.ttls-freeTTLs, 0))*TTLOverheadBytes
}

const levelRetryReserve = 8

// retryReserve is what the jobs would add if each failed and was delayed: a tries/ key and a lease.
// Retries are never refused, so the quota charges for them from the enqueue.
type retryReserve struct {
	bytes int64
	ttls  int
}

// count records that a job's key was created (+1) or deleted (-1).
func (r *retryReserve) count(j job, part jobPart, change int) {
	tries := int64(change * (len(queuePrefix) + len(j.queue) + len("/tries/") + len(j.id) + len("1") + ItemOverheadBytes))
	switch part {
	case partData:
		r.bytes += tries
		r.ttls += change
	case partTries:
		r.bytes -= tries
	case partTaken, partDelayed:
		r.ttls -= change
	}
}

// overQuota rejects a command that increases the usage beyond the quota. Deleting and shrinking are
// therefore always possible, and a transaction is judged as a whole.
func (a *applier) overQuota(op *trivetpb.Op) *trivetpb.Problem {
	quota, now := a.settings.Quota(), a.totals
	if quota == 0 || a.usage(now) <= quota || drainsQueue(op) {
		return nil
	}
	now.ttls -= a.endingOrphans()
	if a.usage(now) <= max(quota, a.usage(a.before)) || a.stored(now) <= a.stored(a.before) {
		return nil
	}
	return problemf(trivetpb.Code_QUOTA_EXCEEDED, "the store would hold %d bytes, and its quota is %d%s", a.usage(now), quota, a.settings.quotaCause())
}

// drainsQueue reports whether workers need the operation to empty a queue in a full store. It can
// exceed the quota by a receipt per job in flight.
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
