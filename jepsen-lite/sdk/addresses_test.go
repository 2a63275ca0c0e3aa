//go:build linux

package sdk

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/testports"
)

// localhostTLS returns a certificate for that name, which the members' lack, and makes the drivers trust it.
func (w *world) localhostTLS() *tls.Config {
	w.trivet("cert", "init", "--dir", w.path("named"), "host=localhost")
	certificate, err := tls.LoadX509KeyPair(w.path("named/host/api.crt"), w.path("named/host/api.key"))
	require.NoError(w, err)
	ca, err := os.ReadFile(w.path("named/admin/ca.crt"))
	require.NoError(w, err)
	bundle, err := os.ReadFile(w.path("certs/admin/ca.crt"))
	require.NoError(w, err)
	require.NoError(w, os.WriteFile(w.path("certs/admin/ca.crt"), append(bundle, ca...), 0o600))
	return &tls.Config{Certificates: []tls.Certificate{certificate}}
}

// host is an address of localhost that leads to a member.
type host struct {
	w        *world
	listener *net.TCPListener
	// delay is added to whatever the member sends.
	delay time.Duration
	gone  atomic.Bool
}

func (w *world) newHost(address, member string, config *tls.Config, delay time.Duration) *host {
	listener, err := net.Listen("tcp", address)
	require.NoError(w, err)
	h := &host{w: w, listener: listener.(*net.TCPListener), delay: delay}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			accepted, err := listener.Accept()
			if err != nil {
				return
			}
			caller := tls.Server(accepted, config)
			context.AfterFunc(w.ctx, func() { caller.Close() })
			running.Go(func() {
				dialer := tls.Dialer{Config: w.tls.Clone()}
				target, err := dialer.DialContext(w.ctx, "tcp", strings.TrimPrefix(w.urls[member], "https://"))
				if err != nil {
					caller.Close()
					return
				}
				context.AfterFunc(w.ctx, func() { target.Close() })
				running.Go(func() { h.copy(target, caller, 0) })
				h.copy(caller, target, h.delay)
			})
		}
	})
	w.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return h
}

func (h *host) copy(to, from net.Conn, delay time.Duration) {
	for buffer := make([]byte, 64<<10); ; {
		n, err := from.Read(buffer)
		time.Sleep(delay)
		if h.gone.Load() {
			return
		}
		if _, failed := to.Write(buffer[:n]); err != nil || failed != nil {
			to.Close()
			return
		}
	}
}

// vanish silences the open connections, and drops new ones without a reset. Linux does that when a listener's backlog is full.
func (h *host) vanish() {
	h.gone.Store(true)
	require.NoError(h.w, h.listener.SetDeadline(time.Now()))
	raw, err := h.listener.SyscallConn()
	require.NoError(h.w, err)
	require.NoError(h.w, raw.Control(func(fd uintptr) { err = syscall.Listen(int(fd), 0) }))
	require.NoError(h.w, err)
	for {
		filler, err := net.DialTimeout("tcp", h.listener.Addr().String(), 200*time.Millisecond)
		if err != nil {
			return
		}
		h.w.Cleanup(func() { filler.Close() })
	}
}

// All members get a new address, as pods do, while the clients have connections to the old ones.
func TestChangedAddresses(t *testing.T) {
	w := newWorld(t, false)
	var endpoints []string
	var old []*host
	config := w.localhostTLS()
	for member := range w.urls {
		_, port, err := net.SplitHostPort(testports.Address(t))
		require.NoError(t, err)
		old = append(old, w.newHost("127.0.0.1:"+port, member, config, 0))
		w.newHost("127.0.0.2:"+port, member, config, 0)
		endpoints = append(endpoints, "https://localhost:"+port)
	}
	w.start(endpoints, longTTL)
	w.each(w.traffic(20, 8))
	// The clients try every member, and so learn every address.
	for _, id := range w.followers {
		require.NoError(t, w.cluster.Pause(id))
	}
	w.each(func(s *subject) error {
		_, _ = s.Do(w.ctx, Command{Op: "get", Key: "missing", TimeoutMS: 2000})
		return nil
	})
	for _, id := range w.followers {
		require.NoError(t, w.cluster.Resume(id))
	}
	w.each(w.traffic(10, 8))

	w.each(func(s *subject) error {
		_, err := s.Do(w.ctx, Command{Op: "resolve", Value: "127.0.0.2"})
		return err
	})
	for _, h := range old {
		h.vanish()
	}
	// This timeout is below the time after which a client gives up a silent connection.
	w.each(func(s *subject) error {
		_, err := s.Do(w.ctx, Command{Op: "get", Key: s.name + "/count", TimeoutMS: 14_000})
		return err
	})
	w.each(w.traffic(20, 4))
	w.verify()
}

// The writes need several seconds, because each response is delayed.
func TestCloseFinishesPendingWrites(t *testing.T) {
	const writes = 640
	w := newWorld(t, false)
	distant := w.newHost("127.0.0.1:0", w.leader, w.localhostTLS(), 200*time.Millisecond)
	w.start([]string{"https://" + strings.Replace(distant.listener.Addr().String(), "127.0.0.1", "localhost", 1)}, longTTL)
	w.each(func(s *subject) error {
		_, err := s.Do(w.ctx, Command{Op: "close", Key: "closed/" + s.name, Count: writes})
		return err
	})
	for _, s := range w.subjects {
		n, _ := w.value("closed/" + s.name)
		require.Equal(t, writes, n, s.name)
	}
}
