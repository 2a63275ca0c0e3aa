package orders

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"

	"trivet/bench/internal/systems"
)

// Trivet is administered with the command line, and called over plain HTTP/1.1.
type Trivet struct {
	Program systems.Trivet
	Cluster systems.RaftCluster
}

func (t Trivet) run(ctx context.Context, args ...string) ([]byte, error) {
	return t.Program.Run(ctx, t.Cluster, args...)
}

func (t Trivet) createIndex(ctx context.Context, args string) error {
	_, err := t.run(ctx, strings.Fields("index create --prefix orders/ "+args)...)
	return err
}

func (t Trivet) CreateSchema(ctx context.Context) error {
	if err := t.createIndex(ctx, "ref --field /ref:text --unique"); err != nil {
		return err
	}
	return t.createIndex(ctx, "customer --field /customer:text --field /created:time")
}

func (t Trivet) BuildIndex(ctx context.Context) error {
	return t.createIndex(ctx, "status --field /status:text --field /created:time")
}

func (t Trivet) Import(ctx context.Context, path string) error {
	_, err := t.run(ctx, "load", path, "--key", "orders/{id}")
	return err
}

func (t Trivet) Prepare(ctx context.Context) (int, error) {
	out, err := t.run(ctx, "list", "orders/", "--count")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(out)))
}

func (t Trivet) Background(ctx context.Context) (b Background, err error) {
	c, err := t.dial(ctx)
	if err != nil {
		return b, err
	}
	defer c.Close()
	if err := c.do(ctx, "GET /metrics", "", ""); err != nil {
		return b, err
	}
	for name, into := range map[string]*int{"go_gc_duration_seconds_count": &b.Collections, "trivet_snapshot_duration_seconds_count": &b.Snapshots} {
		_, rest, _ := strings.Cut(c.body.String(), "\n"+name+" ")
		if _, err := fmt.Sscan(rest, into); err != nil {
			return b, fmt.Errorf("metric %s: %w", name, err)
		}
	}
	return b, nil
}

func (t Trivet) Connect(ctx context.Context) (Conn, error) { return t.dial(ctx) }

func (t Trivet) dial(ctx context.Context) (*httpConn, error) {
	leader, err := t.Cluster.Leader(ctx)
	if err != nil {
		return nil, err
	}
	host := strings.TrimPrefix(t.Cluster.Endpoints()[leader], "http://")
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", host)
	if err != nil {
		return nil, err
	}
	return &httpConn{host: host, conn: conn, in: bufio.NewReaderSize(conn, 16<<10)}, nil
}

// httpConn sends one request at a time from the caller's goroutine, as a pgx connection does.
type httpConn struct {
	host    string
	conn    net.Conn
	in      *bufio.Reader
	request []byte
	body    bytes.Buffer // of the last response
}

func (c *httpConn) do(ctx context.Context, target, mediaType, body string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c.request = fmt.Appendf(c.request[:0], "%s HTTP/1.1\r\nHost: %s\r\n", target, c.host)
	if body != "" {
		c.request = fmt.Appendf(c.request, "Content-Type: %s\r\nContent-Length: %d\r\n", mediaType, len(body))
	}
	c.request = append(append(c.request, "\r\n"...), body...)
	if _, err := c.conn.Write(c.request); err != nil {
		return err
	}
	response, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	c.body.Reset()
	if _, err = c.body.ReadFrom(response.Body); err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", target, response.Status, &c.body)
	}
	return err
}

func (c *httpConn) Get(ctx context.Context, id int) error {
	return c.do(ctx, "GET /v1/kv/orders/"+strconv.Itoa(id), "", "")
}

func (c *httpConn) Patch(ctx context.Context, id int) error {
	return c.do(ctx, "PATCH /v1/kv/orders/"+strconv.Itoa(id), "application/merge-patch+json", newPatch())
}

func (c *httpConn) Query(ctx context.Context, customer int) error {
	err := c.do(ctx, "POST /v1/indexes/customer/query?values=json", "application/json", fmt.Sprintf(`{"equal":["c%d"],"limit":%d,"reverse":true}`, customer, pageSize))
	if err == nil && !bytes.Contains(c.body.Bytes(), []byte(`"json":`)) {
		return errNotFound
	}
	return err
}

func (c *httpConn) Close() { c.conn.Close() }
