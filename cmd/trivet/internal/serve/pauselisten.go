package serve

import "net"

// At startup a member verifies its data directory, which can take seconds. It must bind its API address first,
// because an address in use usually means that the member is already running. But the kernel accepts
// connections on a listening socket immediately, so load balancers would consider the member healthy and send
// it requests that then wait. The socket therefore stays bound without listening, which refuses connections.

// pausedListener is a listener that does not listen until resume is called.
type pausedListener struct {
	*net.TCPListener
	// asked is the address as the user gave it, for errors.
	asked string
}
