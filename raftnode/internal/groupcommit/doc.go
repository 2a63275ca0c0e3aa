// Package groupcommit batches a member's writes. Commands wait in a Queue and leave it together in
// a Batch, which becomes one log entry on the leader and one request to the leader elsewhere.
//
// Invariants:
//
//  1. A command is applied at most once. If it may have been committed, it is only retried with
//     the same identity (identity.go).
//  2. A result reports "not applied" only if no entry with the command can ever be committed
//     (outcome.go covers each case).
//  3. Every wait is bounded. A full queue rejects commands immediately, and a caller that gives up
//     is told what is known about the outcome.
//
// Start with proposal.go (the caller's side), queue.go (the dispatcher) and batch.go (batch size
// and timing). leadercommands.go has the commands that the leader issues itself, bulk.go the large
// ones, overtake.go the smallest of a backlog, deferred.go those that are spread over entries, and
// failures.go classifies errors.
//
// The tests here replace raft with a list. raftnode/exactlyonce_sim_test.go kills leaders at every
// step.
package groupcommit
