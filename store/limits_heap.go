package store

import (
	"strings"

	"trivet/store/internal/agetree"
)

// This file has the only estimate of a state's memory, dataHeapBytes. The automatic quota adds to it the memory
// that jobs may need later (limits_reserve.go). heapBytes adds the memory that no quota counts, and decides whether a
// restore is admitted and whether a state is dropped before the next is loaded.

// These constants are part of the state machine, and may change only with a feature level.
const (
	// ttlHeapBytes is the memory of a key's TTL, and dateHeapBytes the additional memory if it ends at a Unix
	// time.
	ttlHeapBytes, dateHeapBytes = 368, 64
	// realHeapBytes is the additional memory of each key whose TTL runs in real time.
	realHeapBytes = 64
	// groupHeapBytes is the memory of a job's group membership, and uniqueHeapBytes that of its unique key.
	groupHeapBytes, uniqueHeapBytes = 256, 96
	queueHeapBytes                  = 1024
	// childHeapBytes is the memory of a child's usage, beyond the copy of its prefix.
	childHeapBytes = 96
)

func heapBytesOfChild(prefix string) uint64 {
	return childHeapBytes + uint64(len(prefix)) + padding(len(prefix))
}

// dataHeapBytes estimates the memory of the live data, given the numbers of dated leases and queues, and the
// memory of the children that have a quota.
func (t *totals) dataHeapBytes(dates, queues int, childBytes uint64) uint64 {
	return childBytes + t.bytes + t.indexBytes + t.padding + uint64(t.ttls)*ttlHeapBytes + uint64(dates)*dateHeapBytes +
		uint64(t.retries.groups)*groupHeapBytes + uint64(t.retries.uniques)*uniqueHeapBytes + uint64(queues)*queueHeapBytes +
		uint64(t.realKeys)*realHeapBytes + uint64(t.evictables)*agetree.NodeBytes
}

// HeapBytes estimates the memory that loading the state takes, without its history. It equals the
// SnapshotInfo.HeapBytes of its snapshot. While the Store is Loading, it approximates the old state's.
func (s *Store) HeapBytes() uint64 {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	if dropped := s.mu.droppedStats(); dropped != nil {
		return dropped.Bytes + dropped.ReservedBytes
	}
	return s.state.heapBytes()
}

func (st *state) heapBytes() uint64 {
	leases, dated := st.leases.counts()
	return st.totals.dataHeapBytes(dated, st.queues.count(), st.limits.childQuotas.heapBytes()) + st.otherHeapBytes(leases, &st.totals)
}

// heapBytes estimates the memory of the state in a verified file.
func (in *snapshotReader) heapBytes() uint64 {
	t, dates := in.totals, 0
	t.ttls, t.indexBytes = in.rest.totals.ttls, in.rest.totals.indexBytes
	for _, ttl := range in.ttls.all {
		if ttl.real {
			t.realKeys += int(ttl.keys)
		} else if ttl.unixMS != 0 {
			dates++
		}
	}
	var childBytes uint64
	for _, load := range in.childLoads {
		childBytes += load.heapBytes
	}
	return t.dataHeapBytes(dates, in.queues, childBytes) + in.rest.otherHeapBytes(in.leaseCount(), &t)
}

// otherHeapBytes covers leases other than TTLs, cached results, last reads, and the temporary memory for loading
// indexes and groups.
func (st *state) otherHeapBytes(leases int, t *totals) uint64 {
	// groupLoadBytes is an allowance for loading each grouped job. Without it, restoring the largest admitted
	// backup of such jobs peaks at the memory limit.
	const groupLoadBytes = 48
	_, resultBytes := st.sessions.Results()
	return uint64(leases-t.ttls)*ttlHeapBytes + resultBytes + uint64(t.retries.groups)*groupLoadBytes + uint64(t.lastReads)*lastReadHeapBytes +
		st.indexes.loadHeapBytes(t.keys)
}

// countJobKey adds a live key to the totals of jobs and queues, as loadQueues would. The keys of a queue are
// adjacent, so comparing with the last name suffices to count the queues.
func (in *snapshotReader) countJobKey(key string) {
	if j, part, ok := parseJobKey(key); ok && in.rest.tracks(part) {
		in.totals.retries.count(j, part, +1)
		if j.queue != in.lastQueueName {
			in.queues, in.lastQueueName = in.queues+1, strings.Clone(j.queue)
		}
	}
}
