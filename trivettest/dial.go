package trivettest

import (
	"context"
	"net"
	"net/http"

	"trivet/client"
)

// Config returns a client configuration with the cluster's endpoints and DialContext.
func (c *Cluster) Config() client.Config {
	return client.Config{Endpoints: c.Endpoints(), DialContext: c.DialContext}
}

// DialContext connects to the host and port of one of Endpoints. Fail applies to requests over
// these connections. Other addresses are dialed normally, unless the cluster is in memory.
func (c *Cluster) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	for _, m := range c.members {
		if m.url[len("http://"):] == address {
			return c.faults.dial(ctx, m.i, func() (net.Conn, error) { return c.net.connect(ctx, address) })
		}
	}
	if c.net.memory != nil {
		return c.net.connect(ctx, address) // fails, because nothing listens there
	}
	return (&net.Dialer{}).DialContext(ctx, network, address)
}

// Transport returns a shared HTTP transport that uses DialContext. Closing the cluster closes its idle
// connections.
func (c *Cluster) Transport() http.RoundTripper { return c.transport }
