// Package raftnode is one member of a Trivet cluster: hashicorp/raft with the stores under it, group commit,
// reads that are proven fresh on any member, membership, and the port by which members reach each other.
//
// # What the package promises
//
//  1. A command whose result was returned is in the synced log of a majority.
//  2. A command that failed says whether it was certainly not applied (Problem.Unknown is false) or may have
//     been. It says "not applied" only with proof: groupcommit/outcome.go.
//  3. When AwaitRead returns without an error for a linearizable read, the local state has every write that was
//     acknowledged anywhere before the call.
//  4. A command is applied at most once, and is sent again until it has an answer or its caller gives up:
//     groupcommit/identity.go.
//  5. Leases and sessions end by the replicated clock, which is the time that leaders have led, and never early:
//     clock.go.
//  6. If a member starts with another data folder than before, it acknowledges nothing and votes for nobody until the
//     cluster has added it again: raftconf/folder.go, bootstrap.go.
//  7. A member stops, and names the file, if its disk fails, hangs, or returns other data than was written.
//
// # Inner packages
//
// You can understand each of them without the others. Each has a doc.go with its rules.
//
//	groupcommit   a write: the queue, batches, identities, results
//	transport     raft's messages between members
//	peer          the port between members, for raft's messages and for requests of our own
//	raftstore     wrappers that check what raft writes: its log, its term and its vote
//	wal           the log on disk
//	snapshotdir   the snapshots on disk
//	logentry      the checksum beside each log entry
//	disk          bolt files and folders after a crash
//	raftconf      who the members are, and which data folder each is
//	cpu           yielding before a batch is closed
//	memdisk, memnet   a disk and a network in virtual time, for tests
//
// The files of this package connect them, around one raft.Raft and one store.Store. They share a package because
// each needs the Node. Reads and changes of members both wait for the marker, which is the first entry of a leader's
// term, and each of them stops the Node if a disk fails.
//
// # A write
//
// Node.Propose queues it (groupcommit). On the leader the batch becomes a log entry: raft gets it (ApplyLog, in
// open.go) and calls raftstore.Log, which writes the entry while raft sends it to the followers
// (raftstore/writebehind.go). On any other member the batch becomes a request to the leader (forward.go).
// Once it is committed, apply.go gives it to the store, and its results to the queue.
//
// # A read
//
// readindex.go decides what has to be proven. All reads that wait at the same time share one proof (rounds.go): on the leader,
// confirm.go asks the voters whether its term is still the current one; on a follower, readindex.go asks the leader.
// The proof names an index of the log, and the read waits until the local state has applied it (commits.go,
// commitnews.go).
//
// # Members
//
// membership.go sends a change to the leader, memberchange.go makes it, reconfigure.go acts on the new configuration.
// admission.go says who may talk to this member, and whose answers count; secure.go, how it is proven under TLS who
// somebody is, and introductions.go, what happens with those that this member has not heard of. reconcile.go keeps the cluster's entry for this
// member correct. bootstrap.go begins a new cluster, recover.go makes a new cluster from one survivor of an old one.
//
// # Reading order
//
// node.go (the parts of a Node, and how it stops), open.go and storage.go (its start), datadir.go, config.go; leader.go
// (what happens while this member leads), clock.go, level.go (upgrades), forward.go, apply.go; readindex.go, rounds.go, confirm.go,
// poll.go; peerhandler.go (what other members may ask, and where it is answered); snapshots.go, snapshotter.go and lull.go (when one is taken) and pace.go;
// certify.go (certificates for the APIs of replicas); liveness.go and deadleader.go (a leader whose process is dead), handover.go (a leader that is to stop), compare.go
// (are the states the same?); stats.go and status.go (what is counted and shown), hclog.go.
//
// # Tests
//
// The simulations (*_sim_test) run whole clusters in virtual time: faults_sim_test.go (random faults, checked for
// linearizability) is where to begin. scripts/mutants breaks the program on purpose, in about a hundred ways, and names the
// test that notices each.
package raftnode
