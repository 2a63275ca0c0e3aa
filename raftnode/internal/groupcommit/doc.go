// Package groupcommit takes writes through a member. Commands wait in a Queue and leave it together, in a Batch.
// On the leader a Batch becomes one log entry, on any other member one request to the leader.
//
// Its rules:
//
//  1. A command is applied at most once. If it may have been committed, it is sent again only
//     with the same identity (identity.go).
//  2. A result says "not applied" only if it is certain that no entry with this command will ever be committed
//     (outcome.go argues each case).
//  3. Every wait has a limit. A full queue refuses at once, and a caller that gives up is told what
//     is known.
//
// Reading order: proposal.go (what a caller hands in, and waits for), queue.go (the goroutine that makes batches),
// batch.go (how large a batch is, and when it leaves), identity.go, outcome.go, delay.go (when a batch waits for callers
// that come back), loop.go (and for callers in a loop), leadercommands.go (what the leader writes of its own accord),
// failures.go (why a command got no result).
//
// Tests: queue_test.go has a Queue with a list in place of raft; the simulations of raftnode (exactlyonce_sim_test.go)
// kill leaders at every step.
package groupcommit
