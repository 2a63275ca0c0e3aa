package httpapi

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// A leaving member still serves all requests, reports that to load balancers, and closes connections only right
// after a response.
func TestALeavingMemberServesAndClosesConnectionsAfterResponses(t *testing.T) {
	node, entered, leave := gatedNode()
	d := openDoor(t, node, Config{})
	type keeper struct {
		net.Conn
		responses *bufio.Reader
	}
	dial := func() *keeper {
		c, err := net.Dial("tcp", d.addr)
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		return &keeper{c, bufio.NewReader(c)}
	}
	send := func(c *keeper, request string) {
		t.Helper()
		_, err := c.Write([]byte(request + " HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n"))
		require.NoError(t, err)
	}
	closes := func(c *keeper) bool {
		t.Helper()
		resp, err := http.ReadResponse(c.responses, nil)
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, resp.Body)
		require.NoError(t, err)
		require.Equal(t, 2, resp.StatusCode/100)
		require.Equal(t, resp.Close, resp.Header.Get("Trivet-Stopping") == "true")
		return resp.Close
	}
	slow, quiet := dial(), dial()
	send(slow, "GET /v1/kv")
	<-entered
	send(quiet, "PUT /v1/kv/b")
	require.False(t, closes(quiet), "connections are kept otherwise")

	left := make(chan struct{})
	go func() {
		defer close(left)
		d.srv.Leave(context.Background(), time.Hour)
	}()
	require.Eventually(t, func() bool { return d.srv.leaving.Load() }, time.Minute, time.Millisecond)
	r := d.do("GET", "/readyz", "")
	require.Equal(t, 503, r.status)
	require.Equal(t, `{"ready":false,"reasons":["draining"]}`+"\n", r.body)
	another := dial()
	send(another, "PUT /v1/kv/a")
	require.True(t, closes(another), "come while it leaves")
	close(leave)
	require.True(t, closes(slow), "under way since before")
	select {
	case <-left:
		t.Fatal("there is still a connection")
	default:
	}
	send(quiet, "PUT /v1/kv/b")
	require.True(t, closes(quiet))
	slow.Close()
	quiet.Close()
	another.Close()
	<-left // no connection is left, so Leave returns before the hour is over
	d.srv.Drain()
	r = d.do("PUT", "/v1/kv/a", "2")
	require.Equal(t, "not_applied", r.requireProblem(t, trivetpb.Code_DRAINING).Outcome)
}

// Leave does not wait beyond its grace period for clients that keep their connections.
func TestLeaveStopsWaitingForClientsAtItsGracePeriodOrCancellation(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	quiet, err := net.Dial("tcp", d.addr)
	require.NoError(t, err)
	defer quiet.Close()
	require.Eventually(t, func() bool { return d.srv.conns.Open() == 1 }, time.Minute, time.Millisecond)
	d.srv.Leave(context.Background(), time.Millisecond)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	d.srv.Leave(ctx, time.Hour)
}

func TestImpairedMemberClosesConnectionsAfterAResponseUnlessJustOpened(t *testing.T) {
	for _, row := range []struct {
		impaired bool
		age      time.Duration
		headers  []string
		closes   bool
	}{
		{false, time.Hour, nil, false}, {true, 0, nil, false}, {true, time.Second, nil, true},
		{true, time.Second, []string{"Sec-Fetch-Site: same-origin"}, false}, // a browser may be loading the web UI
		{true, time.Second, nodeFetch, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := openVirtualDoor(t, newSoloNode(), Config{HeaderTimeout: 2 * time.Hour})
			d.node.impaired.Store(row.impaired)
			c := d.dial()
			require.NoError(t, c.SetDeadline(time.Time{}))
			time.Sleep(row.age)
			c.send(head("GET", "/livez", row.headers...))
			require.Equal(t, row.closes, c.receiveFinal())
		})
	}
}
