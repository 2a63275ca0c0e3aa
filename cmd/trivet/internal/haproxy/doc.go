// Package haproxy keeps a running HAProxy as pools of instances are: who gets requests, how
// many, and who owns which partition.
//
// HAProxy's configuration has a fixed number of slots for a pool (server-template). A Follower
// is told of the pool's keys as they change, and fills the slots over HAProxy's runtime socket:
// no reload, and no request is lost. What it sets it also writes to files, which HAProxy reads
// when it is started or reloaded.
//
// # Rules
//
//   - What a slot is for is read from HAProxy, by its address. So nothing is remembered
//     elsewhere, a Follower that begins anew changes only what differs, and what somebody else
//     changes in a slot is put right within a second.
//   - Every answer of HAProxy says which process gave it. Another one than before has been
//     started or reloaded, and is read anew.
//   - An instance that is gone gets nothing new, and keeps its slot until its requests are over.
//     One that vanished while nobody else is ready stays: then health checks are the better
//     judges.
//
// # Reading order
//
// socket.go (commands and their answers), server.go (what HAProxy says of its servers), pool.go
// (what the keys say of a pool), slots.go (the commands that bring the two together), owners.go
// (the map of partitions), names.go and files.go, followed.go (all of it, for one pool), follower.go
// (as time goes by), and config.go (the configuration that goes with it).
package haproxy
