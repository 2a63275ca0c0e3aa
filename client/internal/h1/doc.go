// Package h1 provides the client's HTTP/1.1 connections.
//
// After a failed request, it reports whether any byte may have been sent. If none was, a write was certainly
// not applied.
//
// Reading order:
//
//	sent.go        tracks whether a request was sent
//	transport.go   net/http's transport, with connections that count writes
//	body.go        request and response bodies
//	conns.go       the connection pool for batches, which bypasses net/http
//	exchange.go    one request over that pool
//	head.go        the fast path for start lines and headers
//	connbuffer.go  response buffers
//	stale_unix.go  detects idle connections that the peer has closed
//	progress.go    detects stalled transfers
//	link.go        retires connections that must not be reused
package h1
