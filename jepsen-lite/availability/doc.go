// Package availability measures what a service sees while a fault stays in place. Each scenario starts a
// new cluster of real processes, and runs package service's load over several paths at the same time.
// The busy scenarios instead load one path at a time, at rates that follow from its measured peak.
// The failover scenarios compare the gap in writes with etcd's.
//
// A [Pool] keeps the results of all runs of a commit, and writes the tables of docs/availability.md from them.
package availability
