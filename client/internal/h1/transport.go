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

// Config holds the connection settings.
type Config struct {
	// DialContext creates connections. The default is a dial.Dialer.
	DialContext func(ctx context.Context, network, address string) (net.Conn, error)
	TLS         *tls.Config // nil for the defaults
	// PerNode is the maximum number of connections to one address.
	PerNode int
}

// NewTransport returns an http.Transport whose connections count their writes. Dials are canceled when ctx
// ends.
func NewTransport(ctx context.Context, cfg Config) *http.Transport {
	// A live member accepts within a round trip. A dead host must not delay a call that another member could
	// serve.
	const dialTimeout = 2 * time.Second
	connect := cfg.DialContext
	if connect == nil {
		connect = dial.New(ctx).DialContext
	}
	t := &http.Transport{
		// Proxy is unset, because the client addresses members directly.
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
		// Shorter than the server's two minutes, so that a request does not race with the server closing its
		// connection.
		IdleConnTimeout:        90 * time.Second,
		MaxResponseHeaderBytes: 64 << 10,
		DisableCompression:     true,
		WriteBufferSize:        16 << 10,
		ReadBufferSize:         16 << 10,
		// HTTP/1 only: with multiplexing, sent bytes could not be attributed to a request.
		Protocols: new(http.Protocols),
	}
	t.Protocols.SetHTTP1(true)
	t.TLSClientConfig = cfg.clientTLS()
	return t
}

// clientTLS returns the TLS configuration for new connections.
func (cfg Config) clientTLS() *tls.Config {
	c := cfg.TLS.Clone()
	if c == nil {
		c = &tls.Config{}
	}
	// Use full-size TLS records from the start. Small initial records help browsers render early, but a member
	// cannot use a partial request.
	c.DynamicRecordSizingDisabled = true
	return c
}
