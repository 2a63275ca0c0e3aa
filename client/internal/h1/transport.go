package h1

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"trivet/internal/dial"
)

// tlsTimeout is how long a TLS handshake may take.
const tlsTimeout = 5 * time.Second

// Config says how to make connections.
type Config struct {
	// DialContext makes them; nil for a dial.Dialer.
	DialContext func(ctx context.Context, network, address string) (net.Conn, error)
	TLS         *tls.Config // nil for the defaults
	// PerNode is the most connections to one address, at least 2.
	PerNode int
}

// NewTransport returns net/http's transport with connections that count what they send. Dialling
// ends when ctx does.
func NewTransport(ctx context.Context, cfg Config) *http.Transport {
	// A node that is up answers within a round trip. One whose machine is down must not delay a
	// call that another node could answer.
	const dialTimeout = 2 * time.Second
	connect := cfg.DialContext
	if connect == nil {
		connect = dial.New(ctx).DialContext
	}
	t := &http.Transport{
		// There is no Proxy, because members are addressed one by one.
		DialContext: func(dialCtx context.Context, network, address string) (net.Conn, error) {
			dialCtx, cancel := context.WithTimeout(dialCtx, dialTimeout)
			defer cancel()
			defer context.AfterFunc(ctx, cancel)()
			nc, err := connect(dialCtx, network, address)
			if err != nil {
				return nil, err
			}
			return &countedConn{Conn: nc}, nil
		},
		TLSHandshakeTimeout: tlsTimeout,
		MaxIdleConnsPerHost: cfg.PerNode,
		MaxConnsPerHost:     cfg.PerNode,
		// Less than the servers' two minutes, so that no request meets a connection that the server
		// is just closing.
		IdleConnTimeout:        90 * time.Second,
		MaxResponseHeaderBytes: 64 << 10,
		DisableCompression:     true,
		WriteBufferSize:        16 << 10,
		ReadBufferSize:         16 << 10,
		// Only HTTP/1, where a connection has one request at a time: otherwise it would not
		// be known whose bytes were sent.
		Protocols: new(http.Protocols),
	}
	t.Protocols.SetHTTP1(true)
	t.TLSClientConfig = cfg.clientTLS()
	return t
}

// clientTLS returns the configuration of TLS for new connections.
func (cfg Config) clientTLS() *tls.Config {
	c := cfg.TLS.Clone()
	if c == nil {
		c = &tls.Config{}
	}
	// Small records first are for web pages that are shown as they arrive. A request is of no use before
	// it is complete.
	c.DynamicRecordSizingDisabled = true
	return c
}
