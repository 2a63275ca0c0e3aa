// Package readindex proves that a member's state is current, with the ReadIndex protocol (Raft dissertation §6.4).
// It uses its own requests, because raft's VerifyLeader counts non-voters, accepts responses to earlier
// requests, and waits behind fsyncs.
//
// The leader returns its commit index once it has proven that no later leader had been elected when the reads
// began. Each read then waits until that index is applied locally. A follower sends one request for all waiting
// reads, and its own ack with it. With four or more voters, it gathers the other acks at the same time.
//
// # Invariants
//
//  1. A read uses only a round that began after the read did (rounds.go).
//  2. A round succeeds only with acks from a quorum of voters, and only after the term-start entry is applied.
//     confirm.go and gather.go have the proof.
//  3. The age of a proof counts from the request, not from the response (await.go).
//  4. Raft is told of a commit only with a message that the leader could have sent (commits.go).
//
// None of these depends on a clock. Timers only choose whom to ask (poll.go) and when (commitpoll.go).
//
// The member must call [Reader.Stored], [Reader.Synced] and [Reader.Applied] as entries reach those stages.
package readindex
