// Package transport is how raft's messages travel between members: raft's own network transport, with
// what it lacks or does wrong.
//
// Its rules:
//
//  1. raft counts no copy of an entry before both that copy and the leader's own are synced.
//  2. Nothing is committed by a message that does not cover it.
//
// Reading order: transport.go (each difference from raft's transport, and why), appendstream.go (the
// connection that entries go over), receive.go (its other end), codec.go (what goes over it).
//
// Tests: transport_test.go and appendstream_test.go; the simulations of raftnode lose, delay and repeat messages.
package transport
