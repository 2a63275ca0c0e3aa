// Package diskguard keeps a member within its disk, and decides when it takes a snapshot.
//
// A member can discard its log only after a snapshot, and a snapshot only after the next is complete. So it must
// always have space for one more snapshot and one more log segment. One pure function (budget.go) turns a measurement
// into a [State] and the sizes of the log, the snapshot, the quota and a restore. The rest acts on that [Budget]:
//
//	guard.go      measures, and removes optional files
//	schedule.go   when a snapshot is due; lull.go defers it under heavy writes
//	throttle.go   slows writes that outrun a snapshot
//	reclaim.go    frees space at the last moment, if a measurement came too late
//	userquota.go  limits that statfs does not show
//	unloadable.go retries while snapshots fail verification
//
// With ample space, the log grows to about the snapshot threshold, plus a quarter of Config.LogBytes, plus 128 MiB.
// It is temporarily larger while a snapshot is written or sent. Snapshots take three times the size of one, because
// a member keeps two while it writes a third.
//
// # Invariants
//
//  1. Only the budget says whether space is short. reclaim.go merely compares a write with the free space.
//  2. A snapshot is due, and no longer deferred, once the log reaches Budget.LogBytes, except during an upload.
//  3. The latest snapshot and the log after it are never removed to free space.
//  4. Every state ends by itself when space is freed or keys are deleted.
//  5. The package refuses no write. It reports the budget, and the leader limits the cluster (package capacity).
package diskguard
