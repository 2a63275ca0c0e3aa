package client_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
)

// watchOne watches a key in a goroutine until it has the value. ready is told when the watch has
// begun.
func watchOne(ctx context.Context, t *testing.T, c *client.Client, key, value string, ready, done *sync.WaitGroup) {
	ready.Add(1)
	done.Go(func() {
		isReady := sync.OnceFunc(ready.Done)
		defer isReady()
		for f, err := range c.Watch(ctx, client.Key(key)) {
			if err != nil {
				t.Errorf("%s: %v", key, err)
				return
			}
			isReady()
			if f.Kind == client.FrameChange {
				if string(f.Events[0].Item.Value) != value {
					t.Errorf("%s: %q", key, f.Events[0].Item.Value)
				}
				return
			}
		}
	})
}

// A thousand watches of different keys need one connection to each node.
func TestThousandWatchesShareConnections(t *testing.T) {
	longtest.Skip(t)
	c := open(t, client.Config{Endpoints: endpoints(t)})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // with the race detector, on a busy machine
	defer cancel()
	const n = 1000
	var ready, done sync.WaitGroup
	for i := range n {
		watchOne(ctx, t, c, fmt.Sprint("many/", i), strconv.Itoa(i), &ready, &done)
	}
	ready.Wait()
	conns := c.StreamConns()
	var writing sync.WaitGroup
	for w := range 10 {
		writing.Go(func() {
			for i := w; i < n; i += 10 {
				if _, err := c.Put(ctx, fmt.Sprint("many/", i), []byte(strconv.Itoa(i))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writing.Wait()
	done.Wait()
	require.LessOrEqual(t, conns, 3, "three nodes")
}

// If a proxy in front of a node does not speak HTTP/2, watches use HTTP/1.1.
func TestWatchesFallBackToHTTP1BehindAProxy(t *testing.T) {
	target, err := url.Parse(endpoints(t)[0])
	require.NoError(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.FlushInterval = -1
	inFront := map[string]func(w http.ResponseWriter, r *http.Request){
		"a proxy of HTTP/1.1": proxy.ServeHTTP,
	}
	for name, handler := range inFront {
		t.Run(name, func(t *testing.T) {
			srv := httptest.NewServer(http.HandlerFunc(handler))
			defer srv.Close()
			checkPlainWatches(t, srv.URL)
		})
	}
	for name, raw := range map[string]string{
		"one that hangs up":         "",
		"one that is silent":        "silent",
		"one that answers as HTTP":  "HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
		"one that answers nonsense": "SSH-2.0-OpenSSH_9.6\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			var serving sync.WaitGroup
			defer serving.Wait()
			defer l.Close()
			serving.Go(func() {
				for {
					nc, err := l.Accept()
					if err != nil {
						return
					}
					serving.Go(func() { relay(nc, target.Host, raw) })
				}
			})
			checkPlainWatches(t, "http://"+l.Addr().String())
		})
	}
}

// relay forwards a connection that starts with an HTTP/1.1 request. Any other connection gets the given
// reaction.
func relay(nc net.Conn, to, raw string) {
	defer nc.Close()
	head := make([]byte, 4)
	if _, err := io.ReadFull(nc, head); err != nil {
		return
	}
	if string(head) == "PRI " {
		if raw != "silent" {
			_, _ = io.WriteString(nc, raw)
			return
		}
		_, _ = io.Copy(io.Discard, nc) // until the client closes it
		return
	}
	up, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer up.Close()
	go func() {
		_, _ = io.Copy(up, io.MultiReader(strings.NewReader(string(head)), nc))
		up.Close()
	}()
	_, _ = io.Copy(nc, up)
}

func checkPlainWatches(t *testing.T, endpoint string) {
	t.Helper()
	c, err := client.Open(t.Context(), client.Config{Endpoints: []string{endpoint}, DisableDiscovery: true})
	require.NoError(t, err)
	defer c.Close()
	ctx := within(t)
	var ready, done sync.WaitGroup
	for i := range 5 {
		watchOne(ctx, t, c, fmt.Sprint("plain/", i), "v", &ready, &done)
	}
	ready.Wait()
	for i := range 5 {
		_, err := c.Put(ctx, fmt.Sprint("plain/", i), []byte("v"))
		require.NoError(t, err)
	}
	done.Wait()
}

// A closed client leaves no connection open, even if its watches over HTTP/2 have just ended.
func TestCloseLeavesNoHTTP2ConnectionOpen(t *testing.T) {
	urls := endpoints(t)
	for range 20 {
		c, err := client.Open(t.Context(), client.Config{Endpoints: urls})
		require.NoError(t, err)
		for range c.Watch(within(t), client.All()) { // a single watch would use HTTP/1.1
			for range c.Watch(within(t), client.Key("other")) {
				break
			}
			break
		}
		require.NoError(t, c.Close())
		require.Zero(t, c.StreamConns())
	}
}
