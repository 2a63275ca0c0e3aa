// Package raftnode implements one member of a Trivet cluster: hashicorp/raft with its storage and transport,
// group commit, linearizable reads on every member, and membership changes.
//
// # Embedding
//
// A program that embeds a member needs [Open], [Config], [Node.Ready] and [Node.Close]. It reads with
// [Node.AwaitRead] followed by [Node.Store], and writes with package client, through package httpapi. docs/stability.md
// lists the names that such a program can rely on. The others, including [Node.Propose], are exported for
// Trivet's own packages and may change in any release.
//
// # Guarantees
//
//  1. A command whose result was returned is durable on a quorum.
//  2. A failed command reports whether it may have been applied (Problem.Unknown). It reports "not applied"
//     only with proof: groupcommit/outcome.go.
//  3. After a linearizable AwaitRead succeeds, the local state includes every write that was acknowledged
//     before the call.
//  4. A command is applied at most once, and is retried until it has a result or its context is done:
//     groupcommit/identity.go.
//  5. Leases and sessions expire by the replicated clock, and never early: clock.go.
//  6. A member whose data directory was wiped, or that a peer knows to be rolled back, neither votes nor
//     acknowledges entries: raftconf/incarnation.go, rollback.go.
//  7. A member stops, and names the file, if its disk fails, returns corrupt data, or hangs while a quorum of
//     other voters can write: diskstall.go.
//
// # Parts
//
// Each part owns its state and goroutines, and declares the methods that it needs in a Member interface.
// parts.go connects them. New background work belongs in such a part, not in Node.
//
//	readindex        linearizable reads
//	failover         replacing a crashed or unreachable leader
//	statecheck       comparing state hashes between members
//	capacity         the quota, the history limit, and members that are too small
//	diskguard        the disk budget, and when snapshots are taken
//	readreport       reporting the reads of evictable keys
//
// # Other internal packages
//
//	groupcommit      queueing, batching and retrying of writes
//	transport        Raft messages between members
//	peer             the peer port, shared by Raft and Trivet's own requests
//	datadir          the data directory, and the member's identity in it
//	recovery         a new cluster from a stopped member's data directory
//	raftstore        checked wrappers around the log store and the stable store
//	wal              the log on disk
//	snapshotdir      snapshots on disk
//	logentry         the checksum of each log entry
//	disk             bolt files, locks and directories
//	raftconf         members and their data directories in Raft configurations
//	raftlog          raft's log messages, written through slog
//	health           whether a member is much slower than a quorum
//	wallclock        bounds on the time, from the voters' clocks
//	cpu              yielding before a batch is closed
//	memdisk, memnet  a disk and a network in virtual time, for tests
//
// # Where to read
//
// Lifecycle: node.go, lifecycle.go, open.go, config.go and package datadir.
//
// Writes: Node.Propose queues a command. On the leader a batch becomes a log entry, which is written while it
// is replicated (raftstore/writebehind.go). A follower sends the batch to the leader (forward.go). apply.go
// passes committed entries to the store.
//
// Reads: reads.go decides what must be proven, and package readindex proves it.
//
// Leadership: leader.go, clock.go and level.go run on the leader. handover.go transfers leadership, and
// stuck.go gives it up.
//
// Membership: membership.go sends a change to the leader, memberchange.go makes it, and reconfigure.go reacts
// to it. admission.go and secure.go decide which peers to accept. reconcile.go keeps this member's own entry
// current.
//
// Cluster identity: bootstrap.go, clusterid.go, splitbrain.go, successor.go and recover.go. rollback.go and
// fork.go find evidence of a lost history, and accusations.go confirms it by the rules in verdict.go.
//
// Memory and disk space: resources.go and fulldisks.go.
//
// Snapshots and monitoring: takesnapshot.go, snapshotrepair.go, stats.go and status.go.
//
// # Tests
//
// Simulations run whole clusters in virtual time. Start with search_test.go, which injects random faults and
// checks linearizability.
package raftnode
