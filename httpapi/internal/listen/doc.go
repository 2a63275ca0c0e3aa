// Package listen owns the connections of the HTTP API: it accepts and limits them, parses HTTP, and
// closes them. Routes, tokens and error formats are left to the functions in Config.
//
// # Life of a connection
//
//  1. A listener takes a slot and accepts it (listener.go), unless its client has already left (backlog.go).
//     During an overload (overload.go), it first waits in a lobby (lobby.go). Only Linux does either.
//  2. It is anonymous until a request charges it to a token name (connshare.go).
//  3. Over TCP, it starts on the HTTP/1 fast path (fastconn.go, fasthead.go, fastresponse.go, disconnect.go).
//     The first read also detects a mismatch of TLS and cleartext (tls.go).
//  4. At a request that is not eligible, it moves to net/http. Conn (conn.go) then
//     tracks the framing (framing.go), merges writes (cork.go) and replaces net/http's errors (unparsed.go).
//     At the next eligible request, it moves back (fastreturn.go).
//  5. If the client is still sending, it lingers before it closes (linger.go).
//
// # What a handler must do
//
//  1. Get the Conn from BeginResponse, or from FastConn.Conn on the fast path.
//  2. Set a read deadline if the request has a body.
//  3. Reject the request if Conn.MissingTLS is true or, except for health checks, Conn.Admit is false.
//  4. Send Connection: close in those cases, and if Conn.Ambiguous is true.
//  5. Call Conn.EndRequest, on which overload detection depends.
package listen
