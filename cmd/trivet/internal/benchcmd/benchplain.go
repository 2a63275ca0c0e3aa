package benchcmd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
)

// plainLoad sends each operation as its own HTTP request, like a program without a Trivet client. Writes go to
// the leader, and reads are spread over all members; with --endpoints-only, writes go to the first endpoint,
// and reads are spread over the endpoints. Like http.DefaultTransport, it uses HTTP/2 over TLS by default.
type plainLoad struct {
	// http is used without an http.Client, to leave more CPU for members on the same host.
	http *http.Transport
	// header is shared by all requests, and must not be modified.
	headers map[string]http.Header // by member URL
	timeout time.Duration
	leader  string
	// members holds one member URL per concurrent request. A get takes a URL and puts it back, which spreads
	// the load evenly and keeps the set of connections stable.
	members chan string
	query   string
}

func newPlainLoad(ctx context.Context, f *benchFlags, c *client.Client, cmd *cobra.Command) (*plainLoad, error) {
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	l := &plainLoad{
		http:    &http.Transport{MaxIdleConnsPerHost: f.clients, TLSClientConfig: f.TLS.Clone(), ForceAttemptHTTP2: !f.http1},
		headers: map[string]http.Header{},
		timeout: f.Timeout,
	}
	var members []string
	if f.endpointsOnly { // each endpoint forwards writes
		cluster.Members = nil
		members, l.leader = f.Endpoints, f.Endpoints[0]
	}
	for _, m := range cluster.Members {
		if m.API == "" {
			continue
		}
		members = append(members, m.API)
		if m.Leader {
			l.leader = m.API
		}
	}
	if l.leader == "" {
		return nil, cli.Failf(cli.ExitUnserved, "no leader is known")
	}
	for _, member := range members {
		if l.headers[member] = (http.Header{}); f.SendsToken(member) {
			l.headers[member].Set("Authorization", "Bearer "+f.Token)
		}
	}
	l.members = make(chan string, f.clients)
	for i := range f.clients {
		l.members <- members[i%len(members)]
	}
	q := url.Values{"timeout": {f.Timeout.String()}}
	for _, name := range []string{"consistency", "max-staleness", "min-revision"} {
		if flag := cmd.Flags().Lookup(name); flag.Changed {
			q.Set(map[string]string{"consistency": name, "max-staleness": "max_staleness", "min-revision": "min_revision"}[name], flag.Value.String())
		}
	}
	l.query = q.Encode()
	return l, nil
}

func (l *plainLoad) close() { l.http.CloseIdleConnections() }

func (l *plainLoad) put(ctx context.Context, key string, value []byte) error {
	// l.query is omitted, because writes take no consistency options.
	return l.do(ctx, http.MethodPut, l.leader, "/v1/kv/"+key, value)
}

func (l *plainLoad) get(ctx context.Context, key string) error {
	member := <-l.members
	defer func() { l.members <- member }()
	return l.do(ctx, http.MethodGet, member, "/v1/kv/"+key+"?"+l.query, nil)
}

func (l *plainLoad) do(ctx context.Context, method, member, path string, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, member+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = l.headers[member]
	resp, err := l.http.RoundTrip(req)
	if err != nil {
		return &client.Error{Code: "unavailable", Detail: err.Error()}
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return &client.Error{Code: "unavailable", Detail: err.Error()}
	}
	if resp.StatusCode >= 300 {
		return &client.Error{Code: fmt.Sprintf("status_%d", resp.StatusCode), Status: resp.StatusCode}
	}
	return nil
}
