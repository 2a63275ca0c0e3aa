package systems

import (
	"errors"
	"math/rand/v2"
	"net"
	"sync/atomic"
)

// Servers listen below Linux's ephemeral range, so that no outgoing connection takes a port before
// its server starts or while it restarts.
const firstPort, portCount = 20000, 10000

var (
	portOffset = rand.IntN(portCount)
	portsTried atomic.Int64
)

// freePorts returns n free loopback ports that it has not returned before.
func freePorts(n int) (ports []int, _ error) {
	for len(ports) < n {
		tried := int(portsTried.Add(1))
		if tried > portCount {
			return nil, errors.New("no free port on 127.0.0.1")
		}
		port := firstPort + (portOffset+tried)%portCount
		if l, err := net.Listen("tcp", loopback(port)); err == nil {
			l.Close()
			ports = append(ports, port)
		}
	}
	return ports, nil
}
