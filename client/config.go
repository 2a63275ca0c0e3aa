package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"trivet/client/internal/apitoken"
	"trivet/client/internal/h1"
)

// Config is how a Client is opened. Zero values have the stated defaults. Open checks it.
type Config struct {
	// Endpoints are URLs of nodes, such as "http://127.0.0.1:7071". Any node is enough to find the
	// others. A path before that of the API is kept, for nodes behind a proxy. One string may have
	// several URLs separated by commas, like TRIVET_ENDPOINTS. Default: http://127.0.0.1:7071, 7072
	// and 7073.
	//
	// All must belong to one cluster. The client belongs to the cluster of the first node that
	// answers, and accepts no answer from another (code wrong_cluster).
	Endpoints []string
	// Token is the secret that is sent with every request. Default: none.
	Token string
	// TokenFile is the path of a file with the token, instead of Token. The client reads it at Open,
	// looks at it again every few seconds while it is used, and at once if a node refuses the token.
	// So a token can be replaced without a restart: write the new one to the file, wait a few seconds,
	// and then revoke the old one. No write fails or is applied twice by that if both tokens have the
	// same name. The file may have spaces, line ends and a byte order mark, and may be UTF-16.
	TokenFile string
	// Timeout limits each call whose context has no deadline, and each page of a list. Default 10
	// s.
	Timeout time.Duration
	// TLS is used for https endpoints; it is cloned. Default: the system's roots. If it is set, API tokens
	// are not sent to http endpoints.
	TLS *tls.Config
	// DisableDiscovery makes the client use only Endpoints. Otherwise it learns the members' own
	// addresses from them, and returns to Endpoints only if no member answers. Set it if clients
	// cannot reach the addresses that the members advertise: for example behind a load balancer,
	// which is then the only endpoint.
	//
	// Host names are looked up for every new connection, and idle connections are closed every
	// minute, so that the client notices when a name points elsewhere.
	DisableDiscovery bool
	// DisableSessions makes writes go without a session. It is for a program that writes once and
	// ends, and saves opening and closing one. Such a write is sent again only if it was certainly
	// not applied.
	DisableSessions bool
	// DisableFastPath sends all requests through net/http. By default, batches use the client's own
	// HTTP/1.1 implementation, which takes less CPU time. Transport and DialContext imply it.
	DisableFastPath bool
	// Transport, if set, carries the requests instead of the client's own connections: a handler in
	// the same process, for example. It must send each request at most once. The client cannot see
	// whether a byte was sent through it. So a write that fails there has an unknown outcome,
	// unless the error is one of dialling (*net.OpError). Close does not close it. For Watch it
	// must return an answer as soon as its headers have arrived, and the body as it arrives.
	Transport http.RoundTripper
	// DialContext, if set, makes the connections: through a proxy, over a Unix socket, or in memory
	// (trivettest). It gets "tcp" and HOST:PORT, and has two seconds. The connections belong to the
	// client, which uses them as its own. Default: net.Dialer. Not with Transport.
	DialContext func(ctx context.Context, network, address string) (net.Conn, error)
	// MaxConnsPerNode limits the connections to one node. A call that needs one more waits for one,
	// within its context. Half of them are reserved for batches; batches may also use the others.
	// Default 512. Not with Transport.
	MaxConnsPerNode int
	// MaxResponseBytes limits one answer; a larger one fails the call. The default, 64 MiB, is
	// enough for the largest page of a list.
	MaxResponseBytes int64
	// Logger gets the failures that the client handles by itself, at debug level, and what looks
	// like a wrong configuration, as warnings. Default: nothing is logged.
	Logger *slog.Logger
}

var defaultEndpoints = []string{"http://127.0.0.1:7071", "http://127.0.0.1:7072", "http://127.0.0.1:7073"}

// withDefaults fills in the zero values and refuses invalid ones. It also returns the parsed
// endpoints.
func (c Config) withDefaults() (Config, []*url.URL, error) {
	if len(c.Endpoints) == 0 {
		c.Endpoints = defaultEndpoints
	}
	var endpoints []*url.URL
	for text := range strings.SplitSeq(strings.Join(c.Endpoints, ","), ",") {
		if strings.TrimSpace(text) == "" {
			continue // after the last comma of a list
		}
		u, err := parseEndpoint(text)
		if err != nil {
			return c, nil, fmt.Errorf("endpoint %q: %w", text, err)
		}
		if slices.ContainsFunc(endpoints, func(e *url.URL) bool { return e.String() == u.String() }) {
			return c, nil, fmt.Errorf("endpoint %q is given twice", text)
		}
		endpoints = append(endpoints, u)
	}
	if len(endpoints) == 0 {
		return c, nil, errors.New("no endpoint is named: the host is missing, as in http://127.0.0.1:7071")
	}
	if err := apitoken.Check(c.Token); err != nil {
		return c, nil, err
	}
	if c.Token != "" && c.TokenFile != "" {
		return c, nil, errors.New("Token and TokenFile exclude each other")
	}
	if c.Transport != nil && c.TLS != nil {
		return c, nil, errors.New("TLS and Transport exclude each other: a Transport makes its own connections")
	}
	if c.Transport != nil && c.DialContext != nil {
		return c, nil, errors.New("DialContext and Transport exclude each other: a Transport makes its own connections")
	}
	if c.Transport != nil && c.MaxConnsPerNode != 0 {
		return c, nil, errors.New("MaxConnsPerNode and Transport exclude each other: a Transport makes its own connections")
	}
	for _, f := range []struct {
		name  string
		value int64
	}{
		{"Timeout", int64(c.Timeout)},
		{"MaxConnsPerNode", int64(c.MaxConnsPerNode)},
		{"MaxResponseBytes", c.MaxResponseBytes},
	} {
		if f.value < 0 {
			return c, nil, fmt.Errorf("%s is negative", f.name)
		}
	}
	if c.Timeout == 0 {
		c.Timeout = 10 * time.Second
	}
	if c.MaxConnsPerNode == 0 {
		c.MaxConnsPerNode = 512
	}
	if c.MaxResponseBytes == 0 {
		c.MaxResponseBytes = 64 << 20
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c, endpoints, nil
}

// ParseEndpoint returns the URL of a node as a Client uses it. Beside URLs it accepts what people
// write: HOST:PORT, HOST alone for the port 7071, spaces around it, and the API's /v1 after it.
func ParseEndpoint(text string) (string, error) {
	u, err := parseEndpoint(text)
	if err != nil {
		return "", err
	}
	return u.String(), nil
}

const defaultPort = "7071"

func parseEndpoint(text string) (*url.URL, error) {
	text = strings.TrimSpace(text)
	bare := !strings.Contains(text, "://")
	if bare {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	switch {
	case err != nil:
		var why *url.Error
		if errors.As(err, &why) {
			err = why.Err
		}
		return nil, fmt.Errorf("need a URL such as http://127.0.0.1:7071: %w", err)
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, errors.New("need a URL such as http://127.0.0.1:7071")
	case u.Hostname() == "":
		return nil, errors.New("the host is missing, as in http://127.0.0.1:7071")
	case u.User != nil:
		return nil, errors.New("a user and password are not taken, use Token")
	case u.RawQuery != "" || u.ForceQuery || u.Fragment != "":
		return nil, errors.New("a query or fragment is not taken")
	}
	if bare && u.Port() == "" {
		u.Host = strings.TrimSuffix(u.Host, ":") + ":" + defaultPort
	}
	// The API's own path begins with it.
	without := func(path string) string {
		return strings.TrimRight(strings.TrimSuffix(strings.TrimRight(path, "/"), "/v1"), "/")
	}
	return &url.URL{Scheme: u.Scheme, Host: strings.ToLower(u.Host), Path: without(u.Path), RawPath: without(u.RawPath)}, nil
}

// conns returns the part of the configuration that is about connections.
func (c Config) conns() h1.Config {
	return h1.Config{DialContext: c.DialContext, TLS: c.TLS, PerNode: c.MaxConnsPerNode}
}
