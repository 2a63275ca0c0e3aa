//go:build !unix

package h1

import "net"

// stale cannot detect a closed connection on this platform. See Conns for why that is safe.
func stale(net.Conn) bool { return false }
