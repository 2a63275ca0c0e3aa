// Package h1 is the client's connections, over HTTP/1.1.
//
// Its rule: after a failed request it is known whether a byte of it was sent. That decides whether
// a write was certainly not applied.
//
// Reading order: sent.go (was a byte sent?), transport.go (net/http's connections, made to count),
// body.go (bodies of requests and answers), conns.go (connections for batches, without net/http's
// goroutines), exchange.go (one request over them), head.go (plain heads, without net/http),
// connbuffer.go (the memory that answers are read into), stale_unix.go (has the other end closed an idle
// connection?), progress.go (stalled transfers), link.go (connections that must not be reused).
//
// Tests: sent_test.go, conns_test.go, head_test.go.
package h1
