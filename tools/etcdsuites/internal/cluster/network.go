package cluster

import (
	"context"
	"net"
	"sync"

	harness "trivet/jepsen-lite/cluster"
)

// Isolate stalls all traffic between member i and its peers until heal is called. Clients still
// reach it. The cluster must be partitionable, and only one member can be isolated at a time.
func (c *Cluster) Isolate(i int) (heal func()) {
	c.network.isolate(i)
	return func() { c.network.isolate(nobody) }
}

const nobody = -1

// network is a TCP proxy in front of each peer port. Unlike a packet filter, it needs no privileges.
type network struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup

	changed  *sync.Cond // its lock guards isolated
	isolated int
}

func newNetwork(members []*harness.Member, dialer func(net.Conn) int) (*network, error) {
	ctx, cancel := context.WithCancel(context.Background())
	n := &network{cancel: cancel, changed: sync.NewCond(new(sync.Mutex)), isolated: nobody}
	for to, m := range members {
		listener, err := net.Listen("tcp", m.Advertised)
		if err != nil {
			n.close()
			return nil, err
		}
		context.AfterFunc(ctx, func() { listener.Close() })
		n.wg.Go(func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				n.wg.Go(func() { n.proxy(conn, m.Peer, dialer(conn), to) })
			}
		})
	}
	return n, nil
}

// close must be called after the members have exited, which closes their connections.
func (n *network) close() {
	n.cancel()
	n.isolate(nobody)
	n.wg.Wait()
}

func (n *network) isolate(member int) {
	n.changed.L.Lock()
	defer n.changed.L.Unlock()
	n.isolated = member
	n.changed.Broadcast()
}

func (n *network) awaitLink(a, b int) {
	n.changed.L.Lock()
	defer n.changed.L.Unlock()
	for n.isolated == a || n.isolated == b {
		n.changed.Wait()
	}
}

func (n *network) proxy(client net.Conn, address string, from, to int) {
	defer client.Close()
	if from == nobody {
		return
	}
	n.awaitLink(from, to)
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	forward := func(dst, src net.Conn) {
		defer dst.Close()
		buf := make([]byte, 32<<10)
		for {
			size, readErr := src.Read(buf)
			n.awaitLink(from, to)
			if _, err := dst.Write(buf[:size]); err != nil || readErr != nil {
				return
			}
		}
	}
	n.wg.Go(func() { forward(server, client) })
	forward(client, server)
}
