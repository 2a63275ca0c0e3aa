// Package cluster runs a cluster of etcd or of Trivet, each member a process of its
// own on loopback, for tests that treat both alike: they get the endpoints of etcd's
// API, and may kill, stop, restart and isolate members.
//
// etcd is its server library. The program that uses this package starts itself again
// for each member, so its main (or TestMain) calls RunIfMember first.
package cluster
