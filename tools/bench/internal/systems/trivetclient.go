package systems

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"time"

	"trivet/client"
)

func (c *trivetCluster) Open(ctx context.Context, o Options) (Client, error) {
	if o.NetHTTP {
		leader, err := c.Leader(ctx)
		url := func(member int) string { return c.scheme() + "://" + c.address(o, member) + "/v1/kv/" }
		return trivetHTTP{c.httpCaller(o.Connections), url(leader), url(o.Instance % Members)}, err
	}
	cl, err := c.goClient(ctx, o)
	t := trivetGo{client: cl}
	if o.Bounded {
		t.options = append(t.options, client.MaxStaleness(100*time.Millisecond))
	}
	return t, err
}

func (c *trivetCluster) goClient(ctx context.Context, o Options) (*client.Client, error) {
	cfg := client.Config{Endpoints: c.Endpoints(), TLS: c.tls, Token: c.token, DisableFastPath: o.NoFastPath}
	if c.env.RoundTrip > 0 {
		// The client is not told its zone. It discovers all members and must find the nearest.
		routes := map[string]string{}
		for i, port := range c.api {
			routes[loopback(port)] = c.address(o, i)
		}
		cfg.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, routes[address])
		}
	}
	return client.Open(ctx, cfg)
}

type trivetGo struct {
	client  *client.Client
	options []client.GetOption
}

func (t trivetGo) Close() { t.client.Close() }

func (t trivetGo) Put(ctx context.Context, key string, value []byte) error {
	_, err := t.client.Put(ctx, key, value)
	return err
}

func (t trivetGo) Get(ctx context.Context, key string) ([]byte, error) {
	item, err := t.client.Get(ctx, key, t.options...)
	return item.Value, err
}

// httpCaller uses HTTP/1.1, with or without TLS.
func (c *trivetCluster) httpCaller(connections int) *httpCaller {
	transport := &http.Transport{TLSClientConfig: c.tls, MaxConnsPerHost: connections, MaxIdleConnsPerHost: connections}
	return &httpCaller{http.Client{Transport: transport}, c.token}
}

// trivetHTTP writes to the leader, and reads from the member in its zone.
type trivetHTTP struct {
	*httpCaller
	writeURL, readURL string
}

func (t trivetHTTP) Put(ctx context.Context, key string, value []byte) error {
	_, err := t.call(ctx, http.MethodPut, t.writeURL+key, bytes.NewReader(value))
	return err
}

func (t trivetHTTP) Get(ctx context.Context, key string) ([]byte, error) {
	return t.call(ctx, http.MethodGet, t.readURL+key, nil)
}
