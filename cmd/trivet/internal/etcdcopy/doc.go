// Package etcdcopy copies keys from one cluster to another while programs go on writing to the first. Both are spoken to through
// etcd's API, so it works from etcd to Trivet and back.
//
// Copy takes everything as of one revision, and Follow every change after that. Behind says how much is missing, and Count how many
// keys a side has (copy.go). Keys keep their values and their leases, which keep their ids; revisions are those of the new cluster.
// HandOver leaves the leases to their owners (leases.go).
package etcdcopy
