//go:build !linux

package serve

import "net"

// pause does nothing, because other systems may not keep the address.
func pause(ln net.Listener, asked string) (pausedListener, error) {
	return pausedListener{ln.(*net.TCPListener), asked}, nil
}

func (p pausedListener) resume() error { return nil }
