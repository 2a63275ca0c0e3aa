package pools

import "trivet/internal/trivetpb"

// Leases is what a Table needs to know about the leases of its instances.
type Leases interface {
	// LeaseTimes returns a lease's TTL, and its deadline on the replicated clock.
	LeaseTimes(id uint64) (ttlMS, deadlineMS uint64)
}

// Host is what a change of a pool needs of the current command.
type Host interface {
	// Exists reports whether a key exists, and ScanKeys visits those of a range until visit returns false.
	Exists(key string) bool
	ScanKeys(keys *trivetpb.KeyRange, visit func(key string) bool)
	// PublishKey writes a key, or deletes it if value is nil. Commit ends the current revision.
	PublishKey(key string, value []byte, lease uint64)
	Commit()
	// Meter charges work to the command.
	Meter(work uint64)
	// NextToken issues a fencing token.
	NextToken() uint64

	// RoomForPartitions returns a problem unless the quota has room for the keys of the present and the added
	// partitions. RoomForLease does the same for one more lease.
	RoomForPartitions(present, added int) *trivetpb.Problem
	RoomForLease() *trivetpb.Problem
	// GrantLease creates the lease of an instance, and RenewLease restarts its TTL.
	GrantLease(pool string, instance, ttlMS uint64) (id uint64)
	RenewLease(id uint64)
	// EndLease deletes the lease's keys, and calls Writer.InstanceEnded.
	EndLease(id uint64)
}

// Writer changes a Table for the current command.
type Writer struct {
	*Table
	Host
}
