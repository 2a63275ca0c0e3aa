// Package etcdcopy migrates keys between two clusters that serve the etcd API, while applications keep writing to
// the source. Keys keep their values, their lease IDs and their creation order, on which etcd's locks and elections
// depend. Revisions and versions are assigned by the destination.
//
// The caller runs these steps of a [Copier] in order:
//
//  1. Copy compares both clusters (compare.go) and writes the difference (copy.go, write.go).
//  2. Follow, which is optional, applies changes from a watch (follow.go).
//  3. Verify repeats step 1 until it finds no difference.
//  4. HandOver renews the leases for their owners (leases.go).
//  5. Close stops keeping the leases alive.
//
// Correctness rests on the comparison alone; the watch only reduces the work left for Verify. A watch cannot prove
// that it has caught up, because etcd 3.4.23 can send a progress notification ahead of the events that it covers.
//
// All key names are held in memory, but only one page of values per cluster.
package etcdcopy
