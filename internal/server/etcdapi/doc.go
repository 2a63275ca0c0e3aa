// Package etcdapi serves the etcd v3 API on a Trivet member, so that etcd clients work unchanged. gRPC and the
// JSON gateway share one port.
//
// The package keeps no persistent state. A write becomes a command in the Raft log, a read waits until the
// local store is fresh enough, and a watch follows the store's history.
// docs/reference/etcd-compatibility.md lists the differences from etcd, and the etcdsuites module compares the two.
//
// # Rules
//
//   - Errors that etcd defines are the values from its rpctypes package, because clients compare the text.
//   - Every call is authenticated and authorized before it reads keys. Authorization is repeated when a write
//     is applied, and before a read responds.
//   - A call holds no more memory than its response needs. A watch stream stops producing responses while its
//     client is not reading, and each watch keeps only its position in the history.
//
// # Reading order
//
//   - server.go, port.go, grpc.go: the server, its listener and the gRPC services.
//   - call.go, reject.go, responses.go, longcalls.go: what a call may hold, and when the server ends it.
//   - limits.go, grpcnative.go, grpchttp.go, bodies.go, responsewriter.go: the limits of the transports.
//   - callers.go, certificates.go, errors.go, convert.go: authorization and conversions shared by all calls.
//   - kv.go, ranges.go, txn.go, compare.go: the KV service.
//   - watch.go, watcher.go, ready.go, encode.go: the Watch service.
//   - lease.go, keepalive.go, cluster.go, maintenance.go, auth.go, health.go, lock.go, election.go: other
//     services.
//   - gateway.go, localconn.go, probes.go, metrics.go: HTTP endpoints.
package etcdapi
