package systems

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"

	"trivet/bench/internal/load"
)

// trivetNetHTTP speaks to Trivet as a program does that has nothing but Go's standard library: a
// request a call through one http.Client, which makes each request and its header anew. What that
// client takes counts, as it does for those who use it; trivetHTTP shows the server without it.
type trivetNetHTTP struct {
	trivetHTTP
	client *http.Client
}

// netHTTPConnections is how many connections to a node the client keeps, so that each caller finds
// one. net/http's own number is two: with more callers it dials for most requests.
const netHTTPConnections = 1024

func openTrivetNetHTTP(ctx context.Context, c *trivetCluster, o Options) (Client, error) {
	s, err := newSpread(ctx, c, o)
	transport := &http.Transport{MaxIdleConnsPerHost: netHTTPConnections}
	if o.HTTP2 {
		transport.Protocols = new(http.Protocols)
		transport.Protocols.SetUnencryptedHTTP2(true)
	}
	return &trivetNetHTTP{trivetHTTP: trivetHTTP{cluster: c, spread: s, options: o}, client: &http.Client{Transport: transport}}, err
}

func (t *trivetNetHTTP) Close() error {
	t.client.CloseIdleConnections()
	return nil
}

func (t *trivetNetHTTP) Caller(i int) (Caller, error) {
	write, read := t.spread.of(i)
	url := func(node int) string { return fmt.Sprintf("http://127.0.0.1:%d/v1/", t.cluster.api[node]) }
	return &trivetNetHTTPCaller{client: t.client, write: url(write), read: url(read), valueBytes: t.options.ValueBytes}, nil
}

// trivetNetHTTPCaller is one caller. The connections are the client's.
type trivetNetHTTPCaller struct {
	client      *http.Client
	write, read string // the API of the node that each kind of request goes to, with a slash at the end
	valueBytes  int
}

// Close leaves the client, which is everybody's.
func (t *trivetNetHTTPCaller) Close() error { return nil }

// do sends a request and returns status and body of the answer.
func (t *trivetNetHTTPCaller) do(ctx context.Context, method, url string, body []byte) (int, []byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	answer, err := t.client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	return answer.StatusCode, text, err
}

func (t *trivetNetHTTPCaller) Put(ctx context.Context, key int, value []byte) error {
	status, body, err := t.do(ctx, http.MethodPut, t.write+"kv/"+load.Key(key), value)
	if err == nil && status != http.StatusOK && status != http.StatusCreated {
		err = unexpected(status, body)
	}
	return err
}

func (t *trivetNetHTTPCaller) Get(ctx context.Context, key int) error { return t.get(ctx, key, "") }

func (t *trivetNetHTTPCaller) StaleGet(ctx context.Context, key int) error {
	return t.get(ctx, key, "?consistency=stale")
}

func (t *trivetNetHTTPCaller) get(ctx context.Context, key int, query string) error {
	status, body, err := t.do(ctx, http.MethodGet, t.read+"kv/"+load.Key(key)+query, nil)
	if err == nil && (status != http.StatusOK || len(body) != t.valueBytes) {
		err = unexpected(status, body)
	}
	return err
}

func (t *trivetNetHTTPCaller) Scan(ctx context.Context, key, count int) error {
	url := fmt.Sprintf("%skv?start=%s&end=%s&limit=%d", t.read, load.Key(key), load.Key(key+count), count)
	status, body, err := t.do(ctx, http.MethodGet, url, nil)
	if err == nil && (status != http.StatusOK || !holds(body, count, 1)) {
		err = unexpected(status, body)
	}
	return err
}

func (t *trivetNetHTTPCaller) Txn(ctx context.Context, exists, a, b int, value []byte) error {
	status, body, err := t.do(ctx, http.MethodPost, t.write+"txn", appendTxn(nil, exists, a, b, value))
	if err == nil && (status != http.StatusOK || !bytes.Contains(body, succeeded)) {
		err = unexpected(status, body)
	}
	return err
}
