// Package rehearsal follows the operator's manual on real processes. It consists of tests, which
// `make rehearsal` runs against prebuilt binaries. They need Linux, where all of 127.0.0.0/8 is local.
//
// A chain is an origin, which gives the cluster a past, followed by procedures. Each begins and ends
// with three running voters, so they can follow each other in any order. A client writes through
// every member throughout. After each step:
//
//  1. no member has exited by itself, and all running members are ready;
//  2. they agree on the cluster, the leader and the membership;
//  3. each accepts a write, and returns every acknowledged value;
//  4. no write has received a revision at or below one that was acknowledged before it began.
//
// A live chain (live_test.go) makes mistakes under one Go client and a continuous backup. It also checks that:
//
//  5. there is never a second cluster beside a running one, and no cluster ID is used twice;
//  6. no revision, lease ID or fencing token is issued twice, and watches and caches resynchronize;
//  7. an older copy of a data directory is refused, and no acknowledged write is lost to it;
//  8. a backup that reports healthy restores exactly one history, at the point that was asked for;
//  9. whatever a cluster held restores into a new one with the same configuration.
//
// A seed fixes the chain and its variations, but not the timing.
//
// Start with chain_test.go. Every command is a quotation in manual_test.go.
package rehearsal
