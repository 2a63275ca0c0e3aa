// Package httpapi serves the HTTP API of a node. It decodes requests, passes writes to the node,
// reads from the node's store, and writes the answers and errors.
//
// # Rules
//
//  1. The state machine decides. This package turns bytes into operations, and results into bytes.
//     What an operation means is defined in store/; how it is replicated, and how a read is proven
//     fresh, in raftnode/.
//  2. Nothing is guessed or ignored. An unknown or repeated parameter or field, a number out of
//     range, invalid UTF-8: each is a 400 that names it. This holds for protobuf as well.
//  3. A key is bytes. The path is percent-decoded once and never cleaned: `//`, `.`, `..` and `%2F`
//     can be part of a key.
//  4. Every error takes the same way: it becomes a *trivetpb.Problem, and problem.go writes it, with
//     the status from the table in trivetpb/codes.go. If it is not proven whether a write was
//     applied, the problem says that the outcome is unknown.
//  5. Every response has the headers Trivet-Revision, Trivet-Node and Trivet-Cluster, even if the
//     request never reached a handler.
//  6. What a caller relies on is honoured or refused. If a call does not support an identity, a
//     guard or a condition, the request is a 400.
//  7. Everything has a limit (limits.go): headers, bodies, all bodies together, operations,
//     connections, requests under way, and the time for each step.
//
// # How a request is served
//
// The listener accepts the connection (conn.go). simpleconn.go serves it while its requests are
// simple: common calls on keys, with plain heads, over TCP. From the first other request on,
// net/http serves it, as it does all HTTP/2 connections.
// Both lead to call.serve (server.go), which finds the resource (routes.go),
// checks the query (query.go), refuses the request if the node is draining or overloaded, and calls
// the handler with a call (call.go). The handler writes its answer (respond.go) or returns a problem.
//
// A write (kv.go, txn.go, batch.go, leases.go, locks.go, sessions.go) becomes a trivetpb.Command,
// with the identity and the guards of the request (identity.go, guard.go), and waits in
// Node.Propose.
//
// A read (kv.go, range.go) waits in Node.AwaitRead until the local store is as fresh as requested
// (read.go). Then one view of the store answers it, so the whole answer belongs to one revision. A
// txn or a batch is a write, a read, or both.
//
// Some requests wait for long, and have quotas of their own. A request for a lock waits until the
// local store shows that its token holds the lock (lockwait.go). A request to drain an instance
// watches that instance and the followers of its pool (pooldrain.go).
//
// A watch (watch.go) opens a store.Watcher and writes frames in the goroutine of its request, for as
// long as the caller reads (watchstream.go). Only single writes have a time limit.
//
// A snapshot is sent from a view (snapshot.go). To restore one, it is sent through the log in chunks
// (restore.go).
//
// # Reading order
//
//   - The frame: limits.go (Config and every limit), server.go, routes.go, call.go, body.go,
//     header.go, respond.go, problem.go.
//   - The way to the cluster: propose.go, for every write and every proof of a read; then
//     internal/gate, which etcd's API shares.
//   - What a request says beside its body: query.go, precondition.go, media.go, read.go; identity.go
//     and guard.go for writes.
//   - Keys: kv.go, range.go, cursor.go, stream.go.
//   - Many operations at once: ops.go (operations as JSON), txn.go, batchdoc.go, batch.go, batchgets.go, wire.go.
//   - Leases, locks and sessions: documents.go, durations.go, leases.go, leaseid.go, locks.go,
//     lockwait.go, sessions.go.
//   - Pools: pools.go, poolinstances.go, pooldrain.go, poolfollowers.go, pooldocs.go, poolnames.go.
//   - Watches: watch.go, watchstream.go, watchframe.go, watchprogress.go.
//   - The node and the cluster: status.go, members.go, snapshot.go, restore.go, compact.go, openapi.go.
//   - Encoding: strictjson/decode.go (strict decoding), jsonout.go and protoout.go.
//   - Connections: conn.go and linger.go; framing.go (what net/http hides about a request);
//     simplehead.go, simpleconn.go and simpleanswer.go (requests without net/http); streamlimits.go
//     (deadlines and unread bodies over HTTP/2).
//   - Metrics: metrics.go, metricshttp.go, metricsnode.go, metricspools.go.
package httpapi
