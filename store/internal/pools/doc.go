// Package pools holds the pools, with their commands, limits, hash and snapshot records.
//
// A pool consists of the instances of one service, each with its own lease, and a fixed number of partitions,
// each with at most one owner. The state machine assigns the partitions, so there is no controller that could
// fail or run twice.
//
// Each assignment gets a new fencing token, from the same sequence as lock tokens, even if the partition
// returns to an earlier owner. A write guarded by that token applies only while that ownership lasts. It ends
// when the owner releases the partition, when the owner's lease ends, or when a requested handover times out.
//
// The state machine publishes all of this in ordinary keys (keys.go).
//
// A [Table] belongs to the goroutine that applies entries, which changes it through a [Writer], and calls
// [Writer.Reconcile] after every command that may have ended a lease. Commands validate before they change anything,
// so they need no undo. Other goroutines use a [Reader] or a [Frozen] copy.
package pools
