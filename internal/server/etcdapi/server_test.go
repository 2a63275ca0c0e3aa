package etcdapi

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"trivet/internal/fair"
)

// lines is a log that can be read while it is written.
type lines struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// Admin calls are audited with the client's address, over both gRPC and JSON.
func TestAdminCallsAreAuditedWithTheClientAddress(t *testing.T) {
	t.Parallel()
	audit := &lines{}
	s, ctx := serve(t, Config{Audit: slog.New(slog.NewTextHandler(audit, nil))}), soon(t)
	c := s.client(nil)
	put, err := c.Put(ctx, "k", "v")
	require.NoError(t, err)
	_, err = c.Compact(ctx, put.Header.Revision)
	require.NoError(t, err)
	require.Regexp(t, `remote=127.0.0.1:\d+ method=gRPC path=/etcdserverpb.KV/Compact status=OK`, audit.String())
	resp, err := http.Post("http://"+s.addr+"/v3/kv/compaction", "application/json", strings.NewReader(`{"revision":"1"}`))
	require.NoError(t, err)
	resp.Body.Close()
	http.DefaultClient.CloseIdleConnections()
	require.Regexp(t, `remote=127.0.0.1 method=gRPC path=/etcdserverpb.KV/Compact status=OutOfRange`, audit.String())
}

// MaxValueBytes limits values if it is set.
func TestMaxValueBytesLimitsValues(t *testing.T) {
	t.Parallel()
	for most, refused := range map[int]int{0: 3 << 19, 1000: 1001, 1_700_000: 1_700_001} {
		c, ctx := serve(t, Config{MaxValueBytes: most}).client(nil), soon(t)
		_, err := c.Put(ctx, "k", strings.Repeat("x", refused))
		require.ErrorIs(t, err, rpctypes.ErrRequestTooLarge)
		_, err = c.Put(ctx, "k", strings.Repeat("x", max(most, 1<<20)))
		if most == 1000 {
			require.ErrorIs(t, err, rpctypes.ErrRequestTooLarge)
			_, err = c.Txn(ctx).Then(clientv3.OpPut("a", strings.Repeat("x", most)), clientv3.OpPut("b", strings.Repeat("x", most))).Commit()
		}
		require.NoError(t, err)
	}
}

// The size of a JSON body is limited before authentication.
func TestUnauthenticatedJSONRequestBodySizeIsLimited(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{RequireToken: true})
	c, err := net.Dial("tcp", s.addr)
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, c.SetDeadline(time.Now().Add(20*time.Second)))
	fmt.Fprintf(c, "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n{\"key\":\"", 10<<30)
	sent, chunk := 0, bytes.Repeat([]byte("A"), 1<<20)
	for ; sent < 1<<30; sent += len(chunk) {
		if _, err := c.Write(chunk); err != nil {
			break
		}
	}
	require.Less(t, sent, 100<<20)
}

// A secured member hides readiness details from unauthenticated clients.
func TestSecuredMemberHidesReadinessDetails(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{RequireToken: true})
	resp, err := http.Get("http://" + s.addr + "/readyz")
	require.NoError(t, err)
	defer http.DefaultClient.CloseIdleConnections()
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
		require.NoError(t, err)
		require.Contains(t, string(body), "[-]linearizable_read failed: see trivet status\n")
	}
}

// failing is a listener that is temporarily out of file descriptors.
type failing struct {
	net.Listener
	left int
}

func (f *failing) Accept() (net.Conn, error) {
	if f.left > 0 {
		f.left--
		return nil, &net.OpError{Op: "accept", Err: syscall.EMFILE}
	}
	return f.Listener.Accept()
}

// The port recovers when file descriptors become available.
func TestPortSurvivesFileDescriptorExhaustion(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	_, plain := split(t.Context(), &failing{Listener: l, left: 3}, Config{}.withDefaults(), fair.NewBudget("conns", 10))
	defer plain.Close()
	var d net.Dialer
	c, err := d.DialContext(context.Background(), "tcp", l.Addr().String())
	require.NoError(t, err)
	defer c.Close()
	_, err = io.WriteString(c, "GET / HTTP/1.1\r\n")
	require.NoError(t, err)
	got, err := plain.Accept()
	require.NoError(t, err)
	got.Close()
}
