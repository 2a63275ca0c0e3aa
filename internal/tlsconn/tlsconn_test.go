package tlsconn

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/bufpool"
)

func TestMain(m *testing.M) {
	bufpool.Overwrite = true
	m.Run()
}

// counted counts the Read and Write calls on a connection.
type counted struct {
	net.Conn
	writes, reads atomic.Int64
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.reads.Add(1)
	}
	return n, err
}

func (c *counted) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func pair(t testing.TB) (from *Conn, writes *counted, to net.Conn) {
	server := httptest.NewTLSServer(nil) // for its certificate
	defer server.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer ln.Close()
	accepted := make(chan net.Conn, 1)
	go func() {
		c, _ := ln.Accept()
		accepted <- c
	}()
	socket, err := net.Dial("tcp", ln.Addr().String())
	require.NoError(t, err)
	writes = &counted{Conn: socket}
	from = Client(writes, &tls.Config{InsecureSkipVerify: true, DynamicRecordSizingDisabled: true})
	to = Server(<-accepted, &tls.Config{Certificates: server.TLS.Certificates, DynamicRecordSizingDisabled: true})
	t.Cleanup(func() { from.Close(); to.Close() })
	go func() { _, _ = to.Write([]byte{1}) }()
	_, err = io.ReadFull(from, make([]byte, 1)) // after the handshake
	require.NoError(t, err)
	return from, writes, to
}

func TestRecordsOfAMessageAreCoalescedIntoOneWrite(t *testing.T) {
	from, writes, to := pair(t)
	for _, c := range []struct {
		parts  []int
		writes int64
	}{{[]int{10}, 1}, {[]int{maxRecord}, 1}, {[]int{100_000}, 1}, {[]int{300, 0, 40_000}, 1}, {[]int{1 << 20}, 10}, {[]int{0, 0}, 0}} {
		before, sent := writes.writes.Load(), []byte(nil)
		var parts [][]byte
		for i, size := range c.parts {
			parts = append(parts, bytes.Repeat([]byte{byte(i + 1)}, size))
			sent = append(sent, parts[i]...)
		}
		got := make(chan []byte)
		go func() {
			b := make([]byte, len(sent))
			_, _ = io.ReadFull(to, b)
			got <- b
		}()
		n, err := 0, error(nil)
		if len(parts) == 1 {
			n, err = from.Write(parts[0])
		} else {
			n, err = from.WriteParts(parts...)
		}
		require.NoError(t, err)
		require.Equal(t, len(sent), n)
		require.True(t, bytes.Equal(sent, <-got), c.parts)
		require.Equal(t, c.writes, writes.writes.Load()-before, c.parts)
	}
}

// Concurrent writes are not interleaved.
func TestConcurrentWritesAreNotInterleaved(t *testing.T) {
	from, _, to := pair(t)
	const writers, each, size = 4, 50, 40_000
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for range each {
				_, _ = from.Write(bytes.Repeat([]byte{byte(w)}, size))
			}
		})
	}
	got := make([]byte, writers*each*size)
	_, err := io.ReadFull(to, got)
	require.NoError(t, err)
	all.Wait()
	for w := range writers {
		require.Equal(t, each*size, bytes.Count(got, []byte{byte(w)}))
	}
	for at := 0; at < len(got); at += size {
		require.Equal(t, size, bytes.Count(got[at:at+size], got[at:at+1]), "the message at offset %d", at)
	}
	require.Nil(t, from.below.held)
}

// A message of one record takes one read if it is no longer than the previous ones, and other messages take
// few. An idle connection holds no buffer.
func TestReadAheadNeedsFewReadsPerMessage(t *testing.T) {
	from, calls, to := pair(t)
	for i, c := range []struct {
		size  int
		reads int64
	}{{3000, 2}, {3000, 1}, {300, 1}, {5000, 2}, {5000, 1}, {40_000, 5}, {40_000, 4}, {3000, 1}} {
		message := bytes.Repeat([]byte{byte(i + 1)}, c.size)
		_, err := to.Write(message)
		require.NoError(t, err)
		before := calls.reads.Load()
		got := make([]byte, c.size)
		_, err = io.ReadFull(from, got)
		require.NoError(t, err)
		require.Equal(t, message, got)
		require.LessOrEqual(t, calls.reads.Load()-before, c.reads, "%d: %d bytes", i, c.size)
		require.Nil(t, from.below.in)
	}
}

// BenchmarkRoundTrip compares Conn with plain crypto/tls, for a message and a one-byte response over loopback.
func BenchmarkRoundTrip(b *testing.B) {
	server := httptest.NewTLSServer(nil) // for its certificate
	server.Close()
	config := &tls.Config{Certificates: server.TLS.Certificates, InsecureSkipVerify: true, DynamicRecordSizingDisabled: true}
	for _, size := range []int{1 << 10, 64 << 10} {
		for _, buffered := range []bool{false, true} {
			b.Run(fmt.Sprintf("bytes=%d/buffered=%t", size, buffered), func(b *testing.B) {
				ln, err := net.Listen("tcp", "127.0.0.1:0")
				require.NoError(b, err)
				defer ln.Close()
				dialed, err := net.Dial("tcp", ln.Addr().String())
				require.NoError(b, err)
				accepted, err := ln.Accept()
				require.NoError(b, err)
				var from, to net.Conn = tls.Client(dialed, config), tls.Server(accepted, config)
				if buffered {
					from, to = Client(dialed, config), Server(accepted, config)
				}
				defer from.Close()
				go func() {
					defer to.Close()
					for message := make([]byte, size); ; {
						if _, err := io.ReadFull(to, message); err != nil {
							return
						}
						_, _ = to.Write(message[:1])
					}
				}()
				for message := make([]byte, size); b.Loop(); {
					if _, err = from.Write(message); err == nil {
						_, err = io.ReadFull(from, message[:1])
					}
					if err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

func TestALongFirstWriteCompletesTheHandshake(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	socket, err := net.Dial("tcp", server.Listener.Addr().String())
	require.NoError(t, err)
	c := Client(socket, &tls.Config{InsecureSkipVerify: true})
	defer c.Close()
	_, err = c.Write(bytes.Repeat([]byte("x"), maxRecord+1))
	require.NoError(t, err)
}
