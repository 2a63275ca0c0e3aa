// Package haproxy keeps a running HAProxy in sync with the instances, weights and partition owners of pools.
//
// Each pool has a fixed number of slots (server-template). A Follower receives the pool's changes and updates
// the slots through the runtime socket, without a reload. It also saves them in files that HAProxy reads on
// startup.
//
// # Rules
//
//   - Slot assignments are read from HAProxy and matched by address. A restarted Follower changes only what
//     differs, and external changes are reverted within a second.
//   - A map entry never pairs a valid token with another instance's slot: entries are removed before their slot
//     changes, and the state file is written before the maps.
//   - Every response identifies HAProxy's process. If it changes, all state is read again, and the former
//     process is tracked until its requests finish.
//   - A removed instance gets no new requests, and keeps its slot until those in flight finish, drainTimeout
//     passes, or a ready instance finds no free slot. If most instances vanish without a drain, they are left
//     to the health checks.
//   - A failure in one pool does not stop the updates of another.
//
// Start with follower.go (the main loop), followed.go (one pool) and slots.go (slot assignment).
package haproxy
