// Package zones simulates the distance between availability zones with TCP proxies on loopback.
// Unlike netem, they need neither root nor a kernel module.
package zones

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"

	"trivet/bench/internal/load"
)

// A Link forwards connections to one address, and delays each direction by half of a round trip.
// Data in flight does not delay later data.
type Link struct {
	listener net.Listener
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// Listen starts a Link from one address to another.
func Listen(from, to string, roundTrip time.Duration) (*Link, error) {
	listener, err := net.Listen("tcp", from)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &Link{listener: listener, cancel: cancel}
	l.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", to)
			if err != nil {
				client.Close()
				continue
			}
			l.running.Go(func() { l.forward(ctx, server, client, roundTrip/2) })
			l.running.Go(func() { l.forward(ctx, client, server, roundTrip/2) })
		}
	})
	return l, nil
}

// Addr returns the address that the link listens on.
func (l *Link) Addr() string { return l.listener.Addr().String() }

// Close closes the link and its connections.
func (l *Link) Close() {
	l.cancel()
	l.listener.Close()
	l.running.Wait()
}

// forward copies one direction, and then closes its destination.
func (l *Link) forward(ctx context.Context, to, from net.Conn, delay time.Duration) {
	defer to.Close()
	defer context.AfterFunc(ctx, func() { to.Close() })()
	timer, err := load.NewTimer()
	if err != nil {
		return
	}
	defer timer.Close()
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, 256)
	l.running.Go(func() {
		defer close(inFlight)
		for buf := make([]byte, 64<<10); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			inFlight <- chunk{bytes.Clone(buf[:n]), time.Now().Add(delay)}
		}
	})
	for c := range inFlight {
		if err = timer.Sleep(time.Until(c.due)); err == nil {
			_, err = to.Write(c.data)
		}
		if err != nil {
			from.Close()
		}
	}
}
