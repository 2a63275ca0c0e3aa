// Package httpapi serves a member's HTTP API.
//
// # Rules
//
//  1. The API only decodes requests and encodes results. Package store defines what an operation means, and
//     package raftnode replicates it.
//  2. Input is parsed strictly, in JSON and protobuf. An unknown or duplicate parameter or field, a number out
//     of range or invalid UTF-8 is a 400 that names it.
//  3. Keys are bytes. The path is percent-decoded once and never cleaned, so `//`, `.`, `..` and `%2F` can be
//     part of a key.
//  4. Every error is a *trivetpb.Problem, written by problem.go with the status from trivetpb/codes.go. A
//     write's outcome is reported as unknown unless it is proven.
//  5. Every response has the Trivet-Revision, Trivet-Node and Trivet-Cluster headers, even if the request never
//     reached a handler.
//  6. An identity, guard or condition that a route does not support is a 400, never ignored.
//  7. Sizes, counts and durations are all bounded (limits.go, request/limits.go).
//  8. A response is streamed, or its memory is reserved before it is built (memory.go).
//
// # Life of a request
//
// A connection (internal/listen) starts on the HTTP/1 fast path, which handles common key requests. For
// any other request it moves to net/http, which also serves all HTTP/2. Both lead to call.serve (server.go),
// which routes the request (routes.go), validates the query, rejects it if the member is draining or
// overloaded, and runs the handler.
//
// A write becomes a trivetpb.Command with the request's identity and guards, and blocks in Node.Propose. A read
// blocks in Node.AwaitRead (read.go) and is then served from the local store. A range or an index query uses
// one view, so the whole response reflects one revision.
//
// Lock waits (lockwait.go), drains (pooldrain.go), receives (receive.go) and watches (watchstream.go) are
// long-running and have their own limits. A watch has no overall deadline; only each write does.
//
// # Parts
//
// A handler decodes (internal/request), asks the member, and encodes (internal/encode). Those packages, like
// internal/listen and internal/nodemetrics, know neither Server nor call.
//
// # Reading order
//
//   - The server: limits.go (Config), server.go, routes.go, router.go, conn.go.
//   - One request: call.go, auth.go, body.go, header.go, respond.go, memory.go, problem.go.
//   - Access to the cluster: propose.go and read.go; then internal/server/gate, which etcd's API shares.
//   - Handlers, in a file named for their resource. Start with leases.go, then kv.go and batch.go.
package httpapi
