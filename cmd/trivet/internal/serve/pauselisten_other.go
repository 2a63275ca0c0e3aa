//go:build !linux

package serve

import "net"

// pause leaves the listener open, because other systems may release the address of a socket that stops
// listening.
func pause(ln net.Listener, asked string) (pausedListener, error) {
	return pausedListener{ln.(*net.TCPListener), asked}, nil
}

func (p pausedListener) resume() error { return nil }
