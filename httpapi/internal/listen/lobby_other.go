//go:build !linux

package listen

import "net"

// socketsOf returns nil: only Linux has a lobby.
func socketsOf(net.Listener) sockets { return nil }
