// Package dial opens TCP connections even when name servers are slow.
//
// Connection attempts have short timeouts, so that a dead host does not delay failover. With a net.Dialer,
// those timeouts also cancel the name lookup, and a lookup that needs longer never completes, however often it
// is retried. Here:
//
//  1. A lookup outlives the attempt that started it, and later attempts use its result.
//  2. Every attempt starts a new lookup or joins the running one, but uses the previous addresses if the lookup
//     is slow.
//  3. On Linux, a slow lookup is repeated in parallel without the first name server.
package dial
