// Package httpapi serves a member's HTTP API.
//
// # Rules
//
//  1. This package only decodes requests and encodes results. Package store defines what an
//     operation means, and package raftnode replicates it.
//  2. Input is parsed strictly, in JSON and protobuf. An unknown or duplicate parameter or field, a
//     number out of range or invalid UTF-8 is a 400 that names it.
//  3. Keys are bytes. The path is percent-decoded once and never cleaned, so `//`, `.`, `..` and
//     `%2F` can be part of a key.
//  4. Every error is a *trivetpb.Problem, written by problem.go with the status from
//     trivetpb/codes.go. A write's outcome is reported as unknown unless it is proven.
//  5. Every response has the Trivet-Revision, Trivet-Node and Trivet-Cluster headers, even if the
//     request never reached a handler.
//  6. An identity, guard or condition that a route does not support is a 400, never ignored.
//  7. Sizes, counts and durations are all bounded (limits.go).
//  8. A response is streamed, or its memory is reserved before it is built (memory.go).
//
// # Life of a request
//
// A connection (internal/listen) starts on the HTTP/1 fast path, which handles common key
// requests. At the first other request it moves to net/http, which also serves all HTTP/2. Both
// lead to call.serve (server.go), which routes the request (routes.go), validates the query
// (query.go), rejects it if the member is draining or overloaded, and runs the handler.
//
// A write becomes a trivetpb.Command with the request's identity and guards, and blocks in
// Node.Propose. A read blocks in Node.AwaitRead (read.go) and is then served from one view of the
// store, so the whole response reflects one revision.
//
// Lock waits (lockwait.go), drains (pooldrain.go), receives (receive.go) and watches (watchstream.go)
// are long-running and have their own limits. A watch has no overall deadline; only each write does.
//
// # Reading order
//
//   - The server: limits.go (Config and every limit), server.go, routes.go, router.go, call.go, body.go,
//     header.go, respond.go, problem.go.
//   - Access to the cluster: propose.go, for every write and every proof of a read; then
//     internal/gate, which etcd's API shares.
//   - Parameters and headers: query.go, precondition.go, media.go, read.go; identity.go
//     and guard.go for writes.
//   - Keys: kv.go, range.go, cursor.go, stream.go.
//   - Transactions and batches: ops.go (operations as JSON), txn.go, batchdoc.go, batch.go, batchgets.go, wire.go.
//   - Documents, queues and indexes: values.go, patchop.go, queueop.go, queues.go, receive.go, indexes.go,
//     indexquery.go.
//   - Leases, locks and sessions: documents.go, durations.go, leases.go, leaseid.go, locks.go,
//     lockwait.go, sessions.go.
//   - Pools: pools.go, poolinstances.go, pooldrain.go, poolfollowers.go, pooldocs.go, poolnames.go.
//   - Watches: watch.go, watchstream.go, watchframe.go, watchprogress.go.
//   - The node and the cluster: status.go, members.go, snapshot.go, restore.go, compact.go, openapi.go.
//   - Encoding: strictjson/decode.go (strict decoding), jsonout.go, protoout.go and pieces.go.
//   - Connections: conn.go, then internal/listen; streamlimits.go
//     (deadlines and unread bodies over HTTP/2).
//   - Metrics: metrics.go, metricshttp.go, internal/nodemetrics.
package httpapi
