// Package h2 serves connections of HTTP/2 (RFC 9113) for both APIs: streams, flow control, and how a connection ends. What a stream
// means is up to a Protocol. Frames and header compression are those of golang.org/x/net.
//
// In the servers of net/http and grpc-go a small call costs several times what the store takes for it: each frame passes between
// goroutines, and each call has a new one, whose stack grows anew. Here one goroutine reads a connection, workers that stay
// run the calls, and whoever has an answer writes it, with those that come in the meantime.
//
// # Rules
//
//   - A connection's lock guards its streams, its windows and what is to be sent. It is never held while anything waits. Methods of
//     Conn and Stream need it, and those of a Protocol and a Receiver are called with it.
//   - The reader never waits for the peer to read.
//   - A peer can make a connection hold only so much: its windows, Options.MaxStreams streams, twice as many calls (it may reset a
//     stream faster than the call ends), and mostUnsent bytes of answers.
//   - Calls end before Shutdown returns, or their connections are cut.
//
// Nothing is pushed. Priorities, and the trailers of requests, are ignored.
//
// # Reading order
//
// server.go, conn.go (the life of a connection), receive.go (frames that arrive), stream.go, outbox.go (frames that leave), unsent.go
// (their memory), fields.go, ping.go, workers.go, refuse.go. The tests here send frames by themselves; those of the two APIs use real clients.
package h2
