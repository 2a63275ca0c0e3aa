package serve

import "net"

// A member that starts first reads and checks its disk, which takes seconds if there is much data. It
// must own its address from the beginning, because an address in use usually means that the member
// runs already. But the kernel accepts connections for a listening socket at once, and their
// requests would wait: load balancers would take the member for a working one, and send it requests.
// So the member does not listen during that time, and connections are refused at once.

// pausedListener is a listener that does not listen until resume is called.
type pausedListener struct {
	*net.TCPListener
	// asked is the address as the user gave it, for errors.
	asked string
}
