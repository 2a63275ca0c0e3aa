package haproxy

import (
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// failHandshake sends plain HTTP to the TLS port, and waits until HAProxy has closed the connection.
func (p *memberProxy) failHandshake() {
	p.t.Helper()
	conn, err := net.Dial("tcp", p.address)
	require.NoError(p.t, err)
	defer conn.Close()
	require.NoError(p.t, conn.SetDeadline(time.Now().Add(timeout)))
	if _, err = io.WriteString(conn, "GET /v1/kv/k HTTP/1.1\r\nHost: trivet\r\n\r\n"); err == nil {
		_, err = io.Copy(io.Discard, conn)
	}
	require.NotErrorIs(p.t, err, os.ErrDeadlineExceeded)
}

func (p *memberProxy) rejectedConnections() int { return p.counter("trivet/FRONTEND", "dcon") }

func TestFailedHandshakesBlockNoOtherCaller(t *testing.T) {
	p := startMemberProxy(t, proxyOptions{burst: 10})
	for range 5 {
		for range 100 {
			p.failHandshake()
		}
		require.Zero(t, p.rejectedConnections())
		require.Equal(t, 200, p.get("/v1/kv/k"))
	}
}

func TestUnfinishedHandshakesCloseNewConnectionsDuringAStorm(t *testing.T) {
	p := startMemberProxy(t, proxyOptions{burst: 10})
	// The count restarts every second, so the number of connections that it takes varies.
	for opened := 0; p.rejectedConnections() == 0; opened++ {
		require.Less(t, opened, 900, "HAProxy has rejected no connection")
		if conn, err := net.Dial("tcp", p.address); err == nil { // HAProxy resets those beyond its limit
			defer conn.Close()
		}
	}
}
