package h1

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// scripted is a server that sends the responses of a script in order on each connection, and then closes it.
type scripted struct {
	address string
	conns   atomic.Int32
	// requests gets the body of each request.
	requests chan string
}

func serveScript(t *testing.T, scripts ...[]string) *scripted {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { ln.Close() })
	s := &scripted{address: ln.Addr().String(), requests: make(chan string, 100)}
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			n := int(s.conns.Add(1)) - 1
			go s.respond(conn, scripts[min(n, len(scripts)-1)])
		}
	}()
	return s
}

func (s *scripted) respond(conn net.Conn, script []string) {
	defer conn.Close()
	r := bufio.NewReader(conn)
	for _, text := range script {
		req, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		body, _ := io.ReadAll(req.Body)
		s.requests <- string(body)
		if _, err := io.WriteString(conn, text); err != nil {
			return
		}
	}
	// Close the connection at the end of the script, but not before the client has read everything.
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.CloseWrite()
		_, _ = io.Copy(io.Discard, r)
	}
}

const fine = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nfine"

// newConns returns connections with this configuration.
func newConns(t *testing.T, cfg Config) *Conns { return newConnsUntil(t.Context(), t, cfg) }

func newConnsUntil(ctx context.Context, t *testing.T, cfg Config) *Conns {
	cfg.PerNode = cmp.Or(cfg.PerNode, 512)
	cs := NewConns(ctx, cfg, NewTransport(ctx, cfg))
	t.Cleanup(func() {
		cs.Close()
		require.Empty(t, cs.nodes, "all connections are accounted for")
	})
	return cs
}

func post(where, body string) *Post {
	u, err := url.Parse(where)
	if err != nil {
		panic(err)
	}
	return &Post{Base: &url.URL{Scheme: u.Scheme, Host: u.Host}, Path: cmp.Or(u.Path, "/"), Body: []byte(body)}
}

// exchangeOn sends a request and reads the whole response.
func exchangeOn(cs *Conns, p *Post) (string, error) { return complete(new(Exchange), cs, p) }

// complete is exchangeOn with a given exchange.
func complete(x *Exchange, cs *Conns, p *Post) (string, error) {
	resp, err := x.Do(cs, p)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

// A connection is used for one request after the other. Two requests at the same time use two.
func TestConnsAreReused(t *testing.T) {
	s := serveScript(t, []string{fine, fine, fine, fine})
	cs := newConns(t, Config{})
	for _, text := range []string{"one", "two", strings.Repeat("large", 1<<20)} {
		respond, err := exchangeOn(cs, post("http://"+s.address+"/v1/batch", text))
		require.NoError(t, err)
		require.Equal(t, "fine", respond)
		require.Equal(t, text, <-s.requests)
	}
	require.EqualValues(t, 1, s.conns.Load())
	under, err := new(Exchange).Do(cs, post("http://"+s.address+"/", ""))
	require.NoError(t, err)
	_, err = exchangeOn(cs, post("http://"+s.address+"/", ""))
	require.NoError(t, err)
	require.EqualValues(t, 2, s.conns.Load())
	require.NoError(t, under.Body.Close())
}

// A connection that the other end has closed while it was idle is not used again. The request goes
// over another one and succeeds.
func TestAClosedIdleConnIsNotReused(t *testing.T) {
	s := serveScript(t, []string{fine})
	cs := newConns(t, Config{})
	for i, want := range []int32{1, 2, 3} {
		respond, err := exchangeOn(cs, post("http://"+s.address+"/", "x"))
		require.NoError(t, err, i)
		require.Equal(t, "fine", respond)
		require.Equal(t, want, s.conns.Load(), "asked on a connection that is closed")
		for _, node := range cs.nodes {
			for _, c := range node.idle { // wait until the connection is closed here too
				_ = c.raw.SetReadDeadline(time.Now().Add(time.Minute))
				sys, err := c.raw.(*countedConn).Conn.(*net.TCPConn).SyscallConn()
				require.NoError(t, err)
				require.NoError(t, sys.Read(func(uintptr) bool { return stale(c.raw) }))
				_ = c.raw.SetReadDeadline(time.Time{})
				c.used = c.used.Add(-checkAfter)
			}
		}
	}
}

// A connection is not used again if the other end is about to close it, has sent something without
// being asked, or has more to send.
func TestConnThatIsClosingOrHasUnreadDataIsNotReused(t *testing.T) {
	for name, text := range map[string]string{
		"to be closed": "HTTP/1.1 200 OK\r\nContent-Length: 4\r\nConnection: close\r\n\r\nfine",
		"more":         fine + "HTTP/1.1 200 OK\r\n",
		"the rest":     "HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\nfine",
	} {
		t.Run(name, func(t *testing.T) {
			s := serveScript(t, []string{text, fine}, []string{fine})
			cs := newConns(t, Config{})
			resp, err := new(Exchange).Do(cs, post("http://"+s.address+"/", "x"))
			require.NoError(t, err)
			_, err = io.ReadFull(resp.Body, make([]byte, 4))
			require.NoError(t, err)
			if name != "the rest" {
				_, err = resp.Body.Read(make([]byte, 1))
				require.Equal(t, io.EOF, err)
			}
			require.NoError(t, resp.Body.Close())
			respond, err := exchangeOn(cs, post("http://"+s.address+"/", "x"))
			require.NoError(t, err)
			require.Equal(t, "fine", respond)
			require.EqualValues(t, 2, s.conns.Load())
		})
	}
}

// A connection that switches to another protocol is not used again.
func TestConnIsNotReusedAfterSwitchingProtocols(t *testing.T) {
	s := serveScript(t, []string{"HTTP/1.1 101 Switching Protocols\r\n\r\n", fine}, []string{fine})
	cs := newConns(t, Config{})
	_, err := exchangeOn(cs, post("http://"+s.address+"/", "x"))
	require.NoError(t, err)
	_, err = exchangeOn(cs, post("http://"+s.address+"/", "x"))
	require.NoError(t, err)
	require.EqualValues(t, 2, s.conns.Load())
}

// A malformed or incomplete response is an error, and its connection is not reused.
func TestMalformedResponsesFail(t *testing.T) {
	for name, text := range map[string]string{
		"nothing":          "",
		"no HTTP":          "SSH-2.0-OpenSSH_9.2\r\n\r\n",
		"an endless line":  "HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", 2*MaxResponseHeader),
		"many interim":     strings.Repeat("HTTP/1.1 102 Processing\r\n\r\n", maxInterim+1) + fine,
		"a part":           "HTTP/1.1 200 OK\r\nContent-Length: 40\r\n\r\npart",
		"no end of chunks": "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\npart\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			s := serveScript(t, []string{text}, []string{fine})
			cs := newConns(t, Config{})
			_, err := exchangeOn(cs, post("http://"+s.address+"/", "x"))
			require.Error(t, err)
			require.Equal(t, name == "an endless line", errors.Is(err, errHeaderTooLarge), err)
			respond, err := exchangeOn(cs, post("http://"+s.address+"/", "x"))
			require.NoError(t, err)
			require.Equal(t, "fine", respond)
			require.EqualValues(t, 2, s.conns.Load())
		})
	}
	s := serveScript(t, []string{"HTTP/1.1 102 Processing\r\n\r\n" + fine})
	respond, err := exchangeOn(newConns(t, Config{}), post("http://"+s.address+"/", "x"))
	require.NoError(t, err)
	require.Equal(t, "fine", respond)
}

// An exchange ends when it is interrupted or the context of the connections ends, wherever it is, with that cause.
func TestAnExchangeEndsWhenItIsInterrupted(t *testing.T) {
	mine := errors.New("mine")
	for name, text := range map[string]string{
		"before the answer": "",
		"in the header":     "HTTP/1.1 200 OK\r\n",
		"in the body":       "HTTP/1.1 200 OK\r\nContent-Length: 40\r\n\r\npart",
	} {
		for _, all := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", all: ", all), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, end := context.WithCancelCause(t.Context())
					defer end(nil)
					x := new(Exchange)
					if !all {
						end = x.Interrupt
					}
					cs := newConnsUntil(ctx, t, Config{DialContext: func(context.Context, string, string) (net.Conn, error) {
						conn, other := net.Pipe()
						go func() {
							_, _ = http.ReadRequest(bufio.NewReader(other))
							_, _ = io.WriteString(other, text)
							synctest.Wait()
							end(mine)
							end(errors.New("a later one"))
						}()
						return conn, nil
					}})
					_, err := complete(x, cs, post("http://a.test/", "x"))
					require.ErrorIs(t, err, mine)
					require.True(t, x.Sent())
					require.Empty(t, cs.nodes)
				})
			})
		}
	}
}

// An exchange that is interrupted before it starts sends nothing, and interrupting a finished one has no
// effect. Neither harms the connection, which another exchange may be using.
func TestInterruptBeforeOrAfterAnExchangeLeavesTheConnReusable(t *testing.T) {
	s := serveScript(t, []string{fine, fine})
	cs := newConns(t, Config{})
	mine := errors.New("mine")
	tooEarly := func() {
		x := new(Exchange)
		x.Interrupt(mine)
		_, err := complete(x, cs, post("http://"+s.address+"/", "interrupted"))
		require.ErrorIs(t, err, mine)
		require.False(t, x.Sent())
	}
	tooEarly()
	over := new(Exchange)
	_, err := complete(over, cs, post("http://"+s.address+"/", "first"))
	require.NoError(t, err)
	tooEarly()
	next := post("http://"+s.address+"/", "second")
	next.OnConn = func() bool {
		over.Interrupt(mine)
		return true
	}
	_, err = exchangeOn(cs, next)
	require.NoError(t, err)
	require.EqualValues(t, 1, s.conns.Load())
	require.Equal(t, []string{"first", "second"}, []string{<-s.requests, <-s.requests})
}

// An interrupt between reading and closing the response makes the connection unusable.
func TestAnInterruptedConnIsNotReused(t *testing.T) {
	s := serveScript(t, []string{fine, fine})
	cs := newConns(t, Config{})
	x := new(Exchange)
	resp, err := x.Do(cs, post("http://"+s.address+"/", "x"))
	require.NoError(t, err)
	_, err = io.ReadAll(resp.Body)
	require.NoError(t, err)
	x.Interrupt(context.Canceled)
	require.NoError(t, resp.Body.Close())
	_, err = exchangeOn(cs, post("http://"+s.address+"/", "x"))
	require.NoError(t, err)
	require.EqualValues(t, 2, s.conns.Load())
}

// Conns and the Transport together make no more connections than Config allows. A batch that finds
// no free one in Conns is left to the Transport.
func TestConnsAndTransportShareOneConnectionLimit(t *testing.T) {
	for most, own := range map[int]int{1: 0, 2: 1, 6: 3} {
		s := serveScript(t, []string{fine, fine})
		cfg := Config{PerNode: most}
		transport := NewTransport(t.Context(), cfg)
		cs := NewConns(t.Context(), cfg, transport)
		require.Equal(t, most-own, transport.MaxConnsPerHost)
		var under []*http.Response
		for range own {
			resp, err := new(Exchange).Do(cs, post("http://"+s.address+"/", "x"))
			require.NoError(t, err)
			under = append(under, resp)
		}
		x := new(Exchange)
		_, err := x.Do(cs, post("http://"+s.address+"/", "x"))
		require.Equal(t, ErrUseTransport, err)
		require.False(t, x.Sent())
		require.EqualValues(t, own, s.conns.Load())
		for _, resp := range under {
			require.NoError(t, resp.Body.Close())
		}
		require.Empty(t, cs.nodes)
	}
}

// If OnConn refuses the connection, because a call of the batch was withdrawn, nothing is sent. The
// client knows that, and can send the batch without that call.
func TestExchangeSendsNothingIfOnConnReturnsFalse(t *testing.T) {
	s := serveScript(t, []string{fine, fine})
	cs := newConns(t, Config{})
	for _, text := range []string{"first", "second"} { // over a new connection, and over an idle one
		x, p := new(Exchange), post("http://"+s.address+"/", "withdrawn")
		p.OnConn = func() bool { return false }
		_, err := complete(x, cs, p)
		require.Equal(t, ErrRefused, err)
		require.False(t, x.Sent())

		x, p = new(Exchange), post("http://"+s.address+"/", text)
		p.OnConn = func() bool { return true }
		_, err = complete(x, cs, p)
		require.NoError(t, err)
		require.True(t, x.Sent())
		require.Equal(t, text, <-s.requests)
	}
	require.EqualValues(t, 1, s.conns.Load())
}

// Dial gets the port as a number, as from net/http.
func TestDialGetsANumericPort(t *testing.T) {
	for where, want := range map[string]string{
		"http://a.test": "a.test:80", "https://a.test": "a.test:443", "http://[::1]": "[::1]:80", "http://[::1]:7071": "[::1]:7071", "https://a.test:8443": "a.test:8443",
	} {
		var dialled string
		cs := newConns(t, Config{DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			dialled = address
			return nil, errors.New("not today")
		}})
		_, err := exchangeOn(cs, post(where+"/", "x"))
		require.ErrorContains(t, err, "not today")
		require.Equal(t, want, dialled)
	}
}

// An interruption ends a request over TLS even if the node does not read, and closing TLS takes no extra time.
func TestAnExchangeOverTLSIsInterruptedAtOnce(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	certificates := server.TLS.Certificates
	server.Close()
	for name, greets := range map[string]bool{"after the handshake": true, "before it": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cs := newConns(t, Config{
					TLS: &tls.Config{InsecureSkipVerify: true},
					DialContext: func(context.Context, string, string) (net.Conn, error) {
						conn, other := net.Pipe()
						if greets {
							go func() { _ = tls.Server(other, &tls.Config{Certificates: certificates}).Handshake() }()
						}
						return conn, nil
					},
				})
				began := time.Now()
				x := new(Exchange)
				time.AfterFunc(time.Second, func() { x.Interrupt(context.DeadlineExceeded) })
				_, err := complete(x, cs, post("https://a.test/", "x"))
				require.Equal(t, greets, x.Sent())
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.NotErrorIs(t, err, context.Canceled)
				require.Equal(t, time.Second, time.Since(began))
			})
		})
	}
}

// Idle connections are closed after a while, even if the client is not used.
func TestIdleConnsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Int32
		cs := newConns(t, Config{DialContext: func(context.Context, string, string) (net.Conn, error) {
			conn, other := net.Pipe()
			go func() {
				s := &scripted{requests: make(chan string, 100)}
				s.respond(other, []string{fine, fine, fine, fine})
				ended.Add(1)
			}()
			return conn, nil
		}})
		use := func() {
			_, err := exchangeOn(cs, post("http://a.test/", "x"))
			require.NoError(t, err)
		}
		use()
		time.Sleep(idleTimeout / 2)
		use()
		synctest.Sleep(idleTimeout - time.Second)
		require.Zero(t, ended.Load())
		synctest.Sleep(idleTimeout/2 + 2*time.Second)
		require.EqualValues(t, 1, ended.Load())
		require.Empty(t, cs.nodes)
		use()
		synctest.Sleep(2 * idleTimeout)
		require.EqualValues(t, 2, ended.Load())
	})
}

// Over TLS, the certificate is checked for the host of the request.
func TestTLSCertificatesAreChecked(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(w, r.Body)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())

	cs := newConns(t, Config{TLS: &tls.Config{RootCAs: roots}})
	for range 2 {
		got, err := exchangeOn(cs, post(server.URL, "hello"))
		require.NoError(t, err)
		require.Equal(t, "hello", got)
	}
	require.Equal(t, 1, cs.nodes[address{"https", server.Listener.Addr().String()}].count)

	for name, cfg := range map[string]*tls.Config{
		"nobody vouches for it": nil,
		"of another host":       {RootCAs: roots, ServerName: "other.test"},
	} {
		_, err := exchangeOn(newConns(t, Config{TLS: cfg}), post(server.URL, "x"))
		require.Error(t, err, name)
		var verify *tls.CertificateVerificationError
		require.ErrorAs(t, err, &verify, name)
	}
}

// A connection keeps its buffer for long responses, up to a size limit.
func TestConnReusesItsResponseBufferUpToASizeLimit(t *testing.T) {
	bodies := []string{"fine", strings.Repeat("l", longResponse+1), strings.Repeat("m", keptBufferSize/2), strings.Repeat("h", 5*keptBufferSize), "fine"}
	var script []string
	for _, a := range bodies {
		script = append(script, fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(a), a))
	}
	s := serveScript(t, script)
	cs := newConns(t, Config{})
	var caps []int
	for _, want := range bodies {
		resp, err := new(Exchange).Do(cs, post("http://"+s.address+"/v1/batch", ""))
		require.NoError(t, err)
		own := resp.Body.(*Exchange)
		buf, conn := own.Buffer(resp.ContentLength), own.c
		body, err := ReadAtMost(buf, resp.Body, resp.ContentLength, 1<<30)
		require.NoError(t, err)
		require.Equal(t, want, string(body))
		require.NoError(t, resp.Body.Close())
		if conn.in == nil {
			caps = append(caps, 0)
		} else {
			require.Same(t, buf, conn.in)
			require.Zero(t, buf.Len())
			caps = append(caps, buf.Cap())
		}
	}
	require.EqualValues(t, 1, s.conns.Load())
	require.GreaterOrEqual(t, caps[1], keptBufferSize, "all at once")
	require.Equal(t, caps[1], caps[2], "and kept")
	require.Zero(t, caps[3], "but not what is longer")
}

// Only a limited number of connections keep long buffers; the others return them to the pool. Closing one frees
// a slot.
func TestOnlyALimitedNumberOfConnsKeepLargeBuffers(t *testing.T) {
	long := fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", longResponse+1, strings.Repeat("l", longResponse+1))
	s := serveScript(t, []string{long, long, fine})
	cs := newConns(t, Config{})
	kept := func(at int) (bytes int) {
		var open []*http.Response
		for range at {
			resp, err := new(Exchange).Do(cs, post("http://"+s.address+"/v1/batch", ""))
			require.NoError(t, err)
			<-s.requests
			open = append(open, resp)
		}
		for _, resp := range open {
			_, err := ReadAtMost(resp.Body.(*Exchange).Buffer(resp.ContentLength), resp.Body, resp.ContentLength, 1<<30)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
		}
		for _, node := range cs.nodes {
			require.Len(t, node.idle, at)
			for _, c := range node.idle {
				if c.in != nil {
					bytes += c.in.Cap()
				}
			}
		}
		return bytes
	}
	const many = 2 * maxLongConns
	for range 2 {
		bytes := kept(many)
		require.GreaterOrEqual(t, bytes, maxLongConns*keptBufferSize)
		require.LessOrEqual(t, bytes, maxLongConns*2*keptBufferSize+many*2*longResponse)
		require.EqualValues(t, maxLongConns, cs.longConns.Load())
	}
	cs.CloseIdle()
	require.Zero(t, cs.longConns.Load())
	require.GreaterOrEqual(t, kept(1), keptBufferSize)
}
