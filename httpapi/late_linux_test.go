package httpapi

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/listen"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// hangingNode stops requests with a token before they are checked, for as long as hang is locked.
type hangingNode struct {
	*soloNode
	hang sync.RWMutex
}

func (n *hangingNode) Store() *store.Store {
	n.hang.RLock()
	defer n.hang.RUnlock()
	return n.data
}

// The kernel measures the wait, so this test sleeps. No assertion depends on how long anything else takes.
func TestWriteThatTimedOutInTheSocketBufferIsNotApplied(t *testing.T) {
	const timeout, longer = listen.StaleAfter, listen.StaleAfter + 50*time.Millisecond
	serverTLS, clientTLS := withTLS(t)
	var all sync.WaitGroup
	defer all.Wait()
	for name, cfg := range map[string]Config{
		"fast path": {}, "net/http": {DisableFastPath: true},
		"fast path, TLS": {TLS: serverTLS}, "net/http, TLS": {TLS: serverTLS, DisableFastPath: true},
	} {
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				node := &hangingNode{soloNode: newSoloNode()}
				admin := node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
				srv, err := New(node, cfg)
				require.NoError(t, err)
				defer srv.Close()
				ln, err := net.Listen("tcp", "127.0.0.1:0")
				require.NoError(t, err)
				go srv.Serve(ln)
				var nc net.Conn
				var in *bufio.Reader
				connect := func() {
					nc, err = net.Dial("tcp", ln.Addr().String())
					require.NoError(t, err)
					if cfg.TLS != nil {
						config := clientTLS.Clone()
						config.ServerName = "127.0.0.1"
						nc = tls.Client(nc, config)
					}
					opened := nc
					t.Cleanup(func() { opened.Close() })
					in = bufio.NewReader(nc)
				}
				head := func(method, target string, length int) string {
					return fmt.Sprintf("%s /v1/kv/%s HTTP/1.1\r\nHost: localhost\r\n%s\r\nContent-Length: %d\r\n\r\n", method, target, admin, length)
				}
				put := func(key string) string { return head("PUT", key+"?timeout="+timeout.String(), 2) + "ab" }
				send := func(text string) time.Time {
					before := time.Now()
					_, err := io.WriteString(nc, text)
					require.NoError(t, err)
					return before
				}
				receive := func() (int, string) {
					resp, err := http.ReadResponse(in, nil)
					require.NoError(t, err)
					body, err := io.ReadAll(resp.Body)
					require.NoError(t, err)
					return resp.StatusCode, string(body)
				}
				applied := func(what string, ready time.Time) {
					if status, body := receive(); status != http.StatusCreated {
						require.Greater(t, time.Since(ready), timeout-10*time.Millisecond, "%s: %s", what, body)
						connect() // a busy machine has really delayed the request
					}
				}

				connect()
				applied("a first request", send(put("first")))
				time.Sleep(longer)
				applied("after an idle time", send(put("idle")))
				// The upload outlasts the timeout, but no pause in it does.
				last, longestPause := send(head("PUT", "slow?timeout="+timeout.String(), 8)), time.Duration(0)
				for range 8 {
					time.Sleep(timeout / 5)
					now := time.Now()
					_, _ = io.WriteString(nc, "x")
					last, longestPause = now, max(longestPause, time.Since(last))
				}
				applied("a slow upload", last.Add(-longestPause))
				ready := send(head("GET", "none?wait_revision=1&timeout="+(2*timeout).String(), 0) + put("pipelined"))
				receive()
				applied("behind a long poll", ready.Add(2*timeout))

				send(head("GET", "first", 0))
				receive()
				node.hang.Lock()
				send(put("late") + put("later"))
				time.Sleep(2 * longer)
				node.hang.Unlock()
				status, body := receive()
				require.Equal(t, http.StatusGatewayTimeout, status, body)
				require.Contains(t, body, `"outcome":"not_applied","retryable":true`)
				_, err = in.ReadByte()
				require.Error(t, err, "the connection is closed")
				for _, key := range []string{"late", "later"} {
					_, found, _ := node.data.Get([]byte(key))
					require.False(t, found, key)
				}
			})
		})
	}
}

// The kernel measures the wait, so this test sleeps. The wait is far shorter than the requests' timeout.
func TestWriteThatWaitedInTheSocketBufferIsDroppedOnlyIfItsClientLeft(t *testing.T) {
	serverTLS, clientTLS := withTLS(t)
	var all sync.WaitGroup
	defer all.Wait()
	for path, cfg := range map[string]Config{
		"fast path": {}, "net/http": {DisableFastPath: true},
		"fast path, TLS": {TLS: serverTLS}, "net/http, TLS": {TLS: serverTLS, DisableFastPath: true},
	} {
		for name, client := range map[string]struct {
			bytes  int
			then   func(*net.TCPConn) error
			served bool
		}{
			"waits":                     {2, func(*net.TCPConn) error { return nil }, true},
			"closes its sending half":   {2, (*net.TCPConn).CloseWrite, true},
			"closes":                    {2, (*net.TCPConn).Close, false},
			"closes after a large body": {200 << 10, (*net.TCPConn).Close, false}, // more than the receive window
			"resets":                    {2, func(c *net.TCPConn) error { return errors.Join(c.SetLinger(0), c.Close()) }, false},
		} {
			all.Go(func() {
				t.Run(path+"/"+name, func(t *testing.T) {
					node := &hangingNode{soloNode: newSoloNode()}
					admin := node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
					srv, err := New(node, cfg)
					require.NoError(t, err)
					defer srv.Close()
					ln, err := net.Listen("tcp", "127.0.0.1:0")
					require.NoError(t, err)
					go srv.Serve(ln)
					socket, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
					require.NoError(t, err)
					defer socket.Close()
					require.NoError(t, socket.SetWriteBuffer(1<<20)) // no write may block while the member hangs
					var nc net.Conn = socket
					if cfg.TLS != nil {
						config := clientTLS.Clone()
						config.ServerName = "127.0.0.1"
						nc = tls.Client(nc, config)
					}
					in := bufio.NewReader(nc)
					put := func(key string, bytes int) {
						_, err := fmt.Fprintf(nc, "PUT /v1/kv/%s?timeout=1m HTTP/1.1\r\nHost: localhost\r\n%s\r\nContent-Length: %d\r\n\r\n%s",
							key, admin, bytes, strings.Repeat("x", bytes))
						require.NoError(t, err)
					}
					requireCreated := func() {
						resp, err := http.ReadResponse(in, nil)
						require.NoError(t, err)
						body, err := io.ReadAll(resp.Body)
						require.NoError(t, err)
						require.Equal(t, http.StatusCreated, resp.StatusCode, string(body))
					}
					put("first", 2)
					requireCreated()

					node.hang.Lock()
					put("k", client.bytes)
					err = client.then(socket)
					time.Sleep(3 * listen.StaleAfter)
					node.hang.Unlock()
					require.NoError(t, err)
					if client.served {
						requireCreated()
					}
					require.NoError(t, srv.Shutdown(t.Context())) // waits for the request
					_, applied, _ := node.data.Get([]byte("k"))
					require.Equal(t, client.served, applied)
				})
			})
		}
	}
}
