// Package etcdapi serves etcd's v3 API on a node of Trivet, so that programs made for etcd work unchanged: gRPC, and the
// JSON of its gateway, on one port.
//
// It has no state of its own. A write becomes a command of the log, a read waits until the local store is fresh
// enough, and a watch follows the store. What the state machine needs for that came with store.LevelEtcd. What differs
// from etcd is in docs/etcd.md, and etcdsuites holds both side by side.
//
// # Rules
//
//   - Errors that etcd has too are the variables of its package rpctypes: clients compare the text.
//   - Every call finds out who sends it (callers.go) before anything else. What the caller may do, the state machine
//     decides for writes, and gate.May for reads, after the data was read.
//   - No call holds more memory than its answer. A stream of watches that is not read holds one answer (32 KiB for each watch that gets it, or one
//     revision; twice that with filters), and each watch what its store.Watcher does.
//
// # Reading order
//
//   - server.go: the port, and the services on it; sniff.go tells the protocols apart.
//   - callers.go, errors.go, convert.go: what all calls need.
//   - kv.go, ranges.go, txn.go, compare.go: keys.
//   - watch.go for a stream, watcher.go for one watch in it, ready.go for when it is answered.
//   - lease.go, keepalive.go, cluster.go, maintenance.go, auth.go, health.go.
//   - gateway.go: JSON; probes.go: health over HTTP. coordination.go: locks and elections.
package etcdapi
