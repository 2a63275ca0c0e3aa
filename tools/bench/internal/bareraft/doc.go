// Package bareraft is package floor with hashicorp/raft between its sockets and its files: it shows what a put costs with
// only the machine, the library, and the goroutines and asynchronous writes around it. It serves floor's client.
//
// The library is used as Trivet uses it: its log store returns before the sync, and the transport holds each acknowledgement back until
// both ends have synced. All else is left out. There is no HTTP, no state, no checksum, no snapshot and no deadline. The leader is
// appointed: its transport makes up the votes, and the answers to requests without entries. So it tolerates no fault.
//
// node.go has the leader and the follower, transport.go their messages, log.go the entries.
package bareraft
