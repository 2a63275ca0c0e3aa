// Package peer implements the port that carries Raft messages and other requests between members.
//
//   - No data is exchanged before both sides are identified, so an acknowledgment cannot be counted
//     for the wrong member. Members decides whom to accept.
//   - Unidentified connections cannot lock members out: they share a few slots, and newer ones
//     evict older ones (handshakes.go).
//   - A failed request reports whether it was certainly not sent (ErrNotSent).
//   - A wait on a peer ends when it stops making progress (progress.go).
//
// Start with port.go, then dial.go, tls.go and requests.go. formats_test.go pins the handshake's encoding.
package peer
