package orders

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"trivet/bench/internal/systems"
)

// Trivet is administered with the command line, and called over HTTP/1.1 without a client library.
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

// Under heavy writes, a member defers a due snapshot until it has applied less than 1 MiB of log per second for
// 12 seconds. snapshotDelay adds a margin for that check's interval, and for followers that are behind.
const heavyLogBytes, snapshotDelay = 1 << 20, 15 * time.Second

// Prepare returns once the members have begun any snapshot that the import made due.
func (t Trivet) Prepare(ctx context.Context) (int, error) {
	var logBytes float64
	if err := t.scrape(ctx, map[string]*float64{"trivet_log_appended_bytes_total": &logBytes}); err != nil {
		return 0, err
	}
	if logBytes >= heavyLogBytes {
		select {
		case <-time.After(snapshotDelay):
		case <-ctx.Done():
		}
	}
	out, err := t.run(ctx, "list", "orders/", "--count")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(out)))
}

func (t Trivet) Background(ctx context.Context) (Background, error) {
	var collections, snapshots float64
	err := t.scrape(ctx, map[string]*float64{"go_gc_duration_seconds_count": &collections, "trivet_snapshot_duration_seconds_count": &snapshots})
	return Background{Collections: int(collections), Snapshots: int(snapshots)}, err
}

// scrape reads the leader's metrics with the given names.
func (t Trivet) scrape(ctx context.Context, metrics map[string]*float64) error {
	c, err := t.dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.do(ctx, "GET /metrics", "", ""); err != nil {
		return err
	}
	for name, into := range metrics {
		_, rest, _ := strings.Cut(c.body.String(), "\n"+name+" ")
		if _, err := fmt.Sscan(rest, into); err != nil {
			return fmt.Errorf("metric %s: %w", name, err)
		}
	}
	return nil
}

func (t Trivet) Connect(ctx context.Context) (Conn, error) { return t.dial(ctx) }

func (t Trivet) dial(ctx context.Context) (*httpConn, error) {
	leader, err := t.Cluster.Leader(ctx)
	if err != nil {
		return nil, err
	}
	_, host, _ := strings.Cut(t.Cluster.Endpoints()[leader], "://")
	dial, headers := new(net.Dialer).DialContext, "Host: "+host+"\r\n"
	if config, token := systems.Credentials(t.Cluster); config != nil {
		dial, headers = (&tls.Dialer{Config: config}).DialContext, headers+"Authorization: Bearer "+token+"\r\n"
	}
	conn, err := dial(ctx, "tcp", host)
	if err != nil {
		return nil, err
	}
	return &httpConn{headers: headers, conn: conn, in: bufio.NewReaderSize(conn, 16<<10)}, nil
}

// httpConn sends one request at a time from the caller's goroutine, as a pgx connection does.
type httpConn struct {
	headers string // of every request
	conn    net.Conn
	in      *bufio.Reader
	request []byte
	body    bytes.Buffer // of the last response
}

func (c *httpConn) do(ctx context.Context, target, mediaType, body string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c.request = fmt.Appendf(c.request[:0], "%s HTTP/1.1\r\n%s", target, c.headers)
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
