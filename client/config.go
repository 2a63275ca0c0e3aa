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
	"regexp"
	"slices"
	"strings"
	"time"

	"trivet/client/internal/apitoken"
	"trivet/client/internal/h1"
)

// Config configures a Client. Zero values select the documented defaults.
type Config struct {
	// Endpoints lists member URLs, such as "http://127.0.0.1:7071". One reachable member is enough
	// to discover the others. A URL may include a path prefix for a proxy, and an element may hold
	// several comma-separated URLs, like TRIVET_ENDPOINTS. The default is ports 7071, 7072 and 7073
	// on http://127.0.0.1. An endpoint without a scheme uses plain HTTP until the member asks for HTTPS.
	//
	// The client tries the endpoints in order, for up to 700 ms each, and binds to the cluster of the first that
	// responds. It then uses only that cluster or its successor, and reports any other as [ErrWrongCluster].
	Endpoints []string
	// Token is an optional API token. It is sent over plain HTTP only if TLS is nil, and only to endpoints that
	// begin with http://. If all of them do, that includes the members that they list.
	Token string
	// TokenFile is the path of a file that contains the API token, as an alternative to Token. The
	// file is read by Open, every few seconds while the client is in use, and whenever a member
	// rejects the token. It may be UTF-8 or UTF-16; a byte order mark and surrounding white space
	// are ignored.
	//
	// To rotate a token, write the new one to the file, wait a few seconds, and revoke the old one.
	// If both tokens have the same name, no write fails or is applied twice.
	TokenFile string
	// Timeout limits a call whose context has no deadline, and each page of a list. It does not limit the total
	// duration of long-running calls such as Watch and Lock. The default is 10 seconds.
	Timeout time.Duration
	// TLS configures connections to https endpoints. Open clones it. If it is nil, the system's
	// root certificates are used.
	TLS *tls.Config
	// DisableDiscovery restricts the client to Endpoints. By default, the client uses the addresses
	// that the members advertise and falls back to Endpoints only if no member responds. Set it if
	// the advertised addresses are unreachable, for example behind a load balancer.
	//
	// Host names are resolved for each new connection and idle connections are closed every minute,
	// so the client follows DNS changes.
	DisableDiscovery bool
	// DisableSessions sends writes without a session, which saves a short-lived program the cost of opening and
	// closing one. A write that would have used the session is then retried only if it is known not to have
	// been applied.
	DisableSessions bool
	// DisableFastPath sends all requests through net/http. By default, batches and queries use the client's own
	// HTTP/1.1 implementation, which takes less CPU time. Transport and DialContext imply it.
	DisableFastPath bool
	// Transport, if non-nil, replaces the client's own connections, for example with an in-process
	// handler. It must send each request at most once. To support Watch, it must return a response
	// as soon as the headers arrive and stream the body. Close does not close it. A batch carries the
	// context values of its first call.
	//
	// The client cannot tell whether a Transport has sent any data, so the outcome of a failed
	// write is unknown unless the error is a *net.OpError from dialing. It also cannot replace a
	// Transport's connections, so behind a TCP load balancer it may stay at a member that hangs. For
	// tracing, use OnCall and Traceparent.
	Transport http.RoundTripper
	// DialContext, if non-nil, creates the client's connections, for example through a proxy or a
	// Unix socket. It is called with "tcp" and HOST:PORT and must return within two seconds. The
	// client owns the returned connection. The default is a net.Dialer. It cannot be combined with
	// Transport.
	DialContext func(ctx context.Context, network, address string) (net.Conn, error)
	// MaxConnsPerNode limits the number of connections to each member. At the limit, calls wait for
	// a free connection. Three eighths of the connections are reserved for batches, which may also use the
	// rest. The default is 512. It cannot be combined with Transport.
	MaxConnsPerNode int
	// MaxResponseBytes is the maximum size of a response. A larger response fails the call. The
	// default of 64 MiB holds the largest page of a list.
	MaxResponseBytes int64
	// Logger receives events that no call reports, such as failed attempts at debug level and likely
	// misconfigurations as warnings. If it is nil, only [Queue.Work] and [Queue.Every] log, to [slog.Default].
	Logger *slog.Logger
	// OnCall, if non-nil, is called after each call with the call's context, for metrics and traces.
	// Methods such as Update, List and Lock may make several calls, and renewals are reported too.
	// Watches, cache hits and Status are not. OnCall runs on the calling goroutine, so it must be fast
	// and safe for concurrent use. It must not use the Client. A panic in it is logged, and does not affect
	// the call.
	OnCall func(context.Context, CallInfo)
	// Traceparent, if non-nil, returns the W3C traceparent header for a call's context, so that the members
	// continue its trace. An empty or malformed value is not sent. A batch carries the header of its first call
	// that has one, and watches carry none. The rules of OnCall apply to it.
	Traceparent func(context.Context) string
}

var defaultEndpoints = []string{"http://127.0.0.1:7071", "http://127.0.0.1:7072", "http://127.0.0.1:7073"}

// withDefaults applies defaults, validates the configuration and parses the endpoints.
func (c Config) withDefaults() (Config, []*url.URL, error) {
	if len(c.Endpoints) == 0 {
		c.Endpoints = defaultEndpoints
	}
	var endpoints []*url.URL
	for text := range strings.SplitSeq(strings.Join(c.Endpoints, ","), ",") {
		if strings.TrimSpace(text) == "" {
			continue // allow a trailing comma
		}
		u, err := parseEndpoint(text)
		if err != nil {
			return c, nil, fmt.Errorf("endpoint %q: %w", text, err)
		}
		if slices.ContainsFunc(endpoints, func(e *url.URL) bool { return e.String() == u.String() }) {
			return c, nil, fmt.Errorf("duplicate endpoint %q", text)
		}
		endpoints = append(endpoints, u)
	}
	if len(endpoints) == 0 {
		return c, nil, errors.New("no endpoints: missing host; use a URL such as http://127.0.0.1:7071")
	}
	if err := apitoken.Check(c.Token); err != nil {
		return c, nil, err
	}
	if c.Token != "" && c.TokenFile != "" {
		return c, nil, errors.New("Token and TokenFile are mutually exclusive")
	}
	if c.Transport != nil && c.TLS != nil {
		return c, nil, errors.New("TLS and Transport are mutually exclusive")
	}
	if c.Transport != nil && c.DialContext != nil {
		return c, nil, errors.New("DialContext and Transport are mutually exclusive")
	}
	if c.Transport != nil && c.MaxConnsPerNode != 0 {
		return c, nil, errors.New("MaxConnsPerNode and Transport are mutually exclusive")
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
	if e := checkUnit("", "Timeout", c.Timeout); e != nil {
		return c, nil, errors.New(e.Detail)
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
		c.Logger = noLogger
	}
	return c, endpoints, nil
}

// noLogger discards all records. It replaces a nil Config.Logger.
var noLogger = slog.New(slog.DiscardHandler)

// ParseEndpoint returns the normalized URL of an endpoint. It accepts a URL, HOST:PORT, or HOST for
// port 7071, and ignores surrounding white space and a trailing /v1. It refuses a path that contains
// a route, such as /v1/kv. The default scheme is http, so pass the original text to [Open], which does not send a
// token over plain HTTP to an endpoint without a scheme.
func ParseEndpoint(text string) (string, error) {
	u, err := parseEndpoint(text)
	if err != nil {
		return "", err
	}
	return u.String(), nil
}

const defaultPort = "7071"

// routeInPath matches a path that contains an API route. Requests append their own route to an endpoint, so a write
// could go to another key. A proxy may serve the API under any other path.
var routeInPath = regexp.MustCompile(`/v1/(kv|batch|txn|watch|leases|locks|sessions|pools|queues|indexes|snapshot|compact|cluster|status)(/|$)`)

func parseEndpoint(text string) (*url.URL, error) {
	text = strings.TrimSpace(text)
	bare := !strings.Contains(text, "://")
	if bare {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	switch {
	case err != nil:
		if why, ok := errors.AsType[*url.Error](err); ok {
			err = why.Err
		}
		return nil, fmt.Errorf("need a URL such as http://127.0.0.1:7071: %w", err)
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, errors.New("need a URL such as http://127.0.0.1:7071")
	case u.Hostname() == "":
		return nil, errors.New("missing host; use a URL such as http://127.0.0.1:7071")
	case u.User != nil:
		return nil, errors.New("URL must not contain a user or password; use Token")
	case u.RawQuery != "" || u.ForceQuery || u.Fragment != "":
		return nil, errors.New("URL must not contain a query or fragment")
	case routeInPath.MatchString(u.Path):
		return nil, fmt.Errorf("%s is a route of the API, which each request adds itself: end the URL before it", strings.TrimSuffix(routeInPath.FindString(u.Path), "/"))
	}
	if bare && u.Port() == "" {
		u.Host = strings.TrimSuffix(u.Host, ":") + ":" + defaultPort
	}
	// Strip a trailing /v1, which every API path already includes.
	without := func(path string) string {
		return strings.TrimRight(strings.TrimSuffix(strings.TrimRight(path, "/"), "/v1"), "/")
	}
	return &url.URL{Scheme: u.Scheme, Host: strings.ToLower(u.Host), Path: without(u.Path), RawPath: without(u.RawPath)}, nil
}

// conns returns the connection settings.
func (c Config) conns() h1.Config {
	return h1.Config{DialContext: c.DialContext, TLS: c.TLS, PerNode: c.MaxConnsPerNode}
}
