package etcdapi

import (
	"context"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/fair"
)

// closeHook calls a function in place of Close.
type closeHook struct {
	net.Conn
	closing func()
}

func (c closeHook) Close() error { c.closing(); return nil }

// Otherwise the error of a canceled call would reach some clients and not others.
func TestAConnectionIsClosedBeforeItsCallsAreCanceled(t *testing.T) {
	for _, by := range []string{"Close", "Shutdown"} {
		t.Run(by, func(t *testing.T) {
			near, _ := net.Pipe()
			server, shutdown := context.WithCancel(t.Context())
			defer shutdown()
			var conn *countedConn
			atClose := make(chan error, 1)
			conn = newCountedConn(server, closeHook{near, func() { atClose <- conn.open.Err() }}, fair.NewBudget("", 10))
			if by == "Close" {
				require.NoError(t, conn.Close())
			} else {
				shutdown()
			}
			require.NoError(t, <-atClose)
			<-conn.open.Done()
		})
	}
}

func TestARequestBodyIsClosedBeforeItsCallIsCanceled(t *testing.T) {
	source, _ := io.Pipe()
	var err error
	body := &grpcBody{source: source, cancel: func() { _, err = source.Read(nil) }}
	require.NoError(t, body.Close())
	require.ErrorIs(t, err, io.ErrClosedPipe)
}
