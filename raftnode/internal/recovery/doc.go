// Package recovery rebuilds a stopped member's state from its data directory, and turns that directory into one of
// a new cluster. raftnode.Recover states the contract.
//
// Invariants:
//
//   - Nothing that the member needs to start is changed until the caller has confirmed.
//   - From the first change until the last, the directory is in the state "recovering". The member cannot start
//     then, and running the recovery again completes it.
//   - Survivors with identical logs compute the same cluster ID and configuration, without communicating.
//
// recovery.go has the steps, replay.go builds the state, and discarded.go describes the entries that are left out.
// Most tests need a running member, and are in package raftnode.
package recovery
