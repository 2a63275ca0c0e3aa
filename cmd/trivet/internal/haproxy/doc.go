// Package haproxy keeps a running HAProxy in sync with the instances, weights and partition owners of
// pools.
//
// Each pool has a fixed number of slots (server-template). A Follower receives the pool's changes and
// updates the slots through the runtime socket, without a reload. It also saves them in files that
// HAProxy reads on startup.
//
// # Rules
//
//   - Slot assignments are read from HAProxy and matched by address. A restarted Follower changes
//     only what differs, and external changes are reverted within a second.
//   - Every response includes HAProxy's process ID. If it changes, all state is read again.
//   - A removed instance gets no new requests, and keeps its slot until those in flight finish.
//     If no other instance is ready, it stays enabled and is left to the health checks.
//
// Start with follower.go (the main loop), followed.go (one pool) and slots.go (slot assignment).
package haproxy
