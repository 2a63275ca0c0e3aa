package peer

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
)

// portPair returns the peer port of n1 on an in-memory network, and a function that creates ports to call it
// from.
func portPair(t *testing.T, sn *memnet.Net) (*Port, func(cluster, id string) *Port) {
	port := func(cluster, id string) *Port {
		p := NewPort(sn.Listen(id), cluster, id, slog.New(slog.DiscardHandler))
		p.Address = func(to string) (string, error) { return memnet.Addr(to), nil }
		p.Silence = 250 * time.Millisecond
		p.DialTo = func(ctx context.Context, address string) (net.Conn, error) { return sn.Dial(ctx, id, address) }
		return p
	}
	n1 := port("c1", "n1")
	n1.Serve = func(_ Caller, c net.Conn) { io.Copy(io.Discard, c) }
	n1.Start()
	t.Cleanup(n1.Close)
	return n1, port
}

func TestHandshakeRefusesNonMembers(t *testing.T) {
	for _, c := range []struct{ name, cluster, id, to, reason string }{
		{"another cluster", "c2", "n2", "n1", "belongs to cluster c1, not c2"},
		{"a member that meant another", "c1", "n2", "n3", "this is member n1, not n3"},
		{"itself", "c1", "n1", "n1", `"n1" is not a valid peer ID`},
		{"no id", "c1", "", "n1", `"" is not a valid peer ID`},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sn := memnet.New()
				n1, other := portPair(t, sn)
				p := other(c.cluster, c.id)
				p.Address = func(string) (string, error) { return memnet.Addr("n1"), nil }
				sn.Mu.Lock()
				sn.Listeners[memnet.Addr("n1")] = n1.Ln.(*memnet.Listener)
				sn.Mu.Unlock()
				for _, kind := range []byte{StreamRaft, StreamRequests} {
					_, err := p.Dial(t.Context(), kind, c.to)
					require.ErrorIs(t, err, errRefused)
					require.ErrorContains(t, err, c.reason)
				}
				p.Close()
			})
		})
	}
}

func TestHandshakeAcceptsMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, other := portPair(t, memnet.New())
		n2 := other("c1", "n2")
		defer n2.Close()
		c, err := n2.Dial(t.Context(), StreamRaft, "n1")
		require.NoError(t, err)
		_, err = c.Write([]byte("raft"))
		require.NoError(t, err)
		accepted, err := RaftStreams{n1}.Accept()
		require.NoError(t, err)
		b := make([]byte, 4)
		_, err = io.ReadFull(accepted, b)
		require.NoError(t, err)
		require.Equal(t, "raft", string(b))
		accepted.Close()
	})
}

// Raft's shutdown waits for its dials, and one to a lost host would last until its timeout.
func TestCutAbortsCurrentAndLaterDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sn := memnet.New()
		_, other := portPair(t, sn)
		n2 := other("c1", "n2")
		defer n2.Close()
		sn.Set([]string{"n1", "n2"}, func(string, string) bool { return true })
		time.AfterFunc(time.Second, n2.Cut)
		for range 2 {
			_, err := RaftStreams{n2}.Dial("n1", time.Minute)
			require.ErrorIs(t, err, context.Canceled)
		}
	})
}

// Random bytes, partial handshakes and silence hold no slot for long, and block no member.
func TestHandshakeLimitsUnidentifiedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sn := memnet.New()
		n1, other := portPair(t, sn)
		var conns []net.Conn
		for i := range 1000 {
			c, err := sn.Dial(t.Context(), "stranger", memnet.Addr("n1"))
			require.NoError(t, err)
			switch i % 4 {
			case 0: // silence
			case 1:
				c.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
			case 2:
				c.Write([]byte{StreamRaft, 0x0f})
			case 3:
				c.Write([]byte{StreamRequests, 0xff, 0xff, 1, 2, 3})
			}
			conns = append(conns, c)
			require.LessOrEqual(t, len(n1.Connections()), maxHandshakes+1)
		}
		time.Sleep(2 * helloTimeout) // virtual
		require.Empty(t, n1.Connections())
		n2 := other("c1", "n2")
		defer n2.Close()
		_, err := n2.Dial(t.Context(), StreamRequests, "n1")
		require.NoError(t, err)
		for _, c := range conns {
			c.Close()
		}
	})
}

func TestPortBoundsTheConnectionsOfOneMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, other := portPair(t, memnet.New())
		n2 := other("c1", "n2")
		defer n2.Close()
		for range maxConnsPerPeer {
			_, err := n2.Dial(t.Context(), StreamRequests, "n1")
			require.NoError(t, err)
		}
		_, err := n2.Dial(t.Context(), StreamRequests, "n1")
		require.ErrorContains(t, err, "too many open connections")
	})
}

// anyMembers accepts any caller that claims a configuration.
type anyMembers struct{ claim uint64 }

func (m anyMembers) Introduce(_ string, h *trivetpb.Hello) func(*trivetpb.HelloReply) error {
	h.ConfigIndex = m.claim
	return func(*trivetpb.HelloReply) error { return nil }
}

func (m anyMembers) Admit(h *trivetpb.Hello, r *trivetpb.HelloReply) {
	if h.ConfigIndex <= m.claim {
		r.Refused, r.Code = "no member", trivetpb.HelloReply_NOT_A_MEMBER
	}
}

func (m anyMembers) Distrusts(Conn) string { return "" }

func (m anyMembers) StillAuthorized(c Conn) bool { return c.ID == "n2" || c.Claim > m.claim }

// changingMembers admits a member just before a configuration removes it.
type changingMembers struct {
	anyMembers
	port    *Port
	removed atomic.Bool
}

func (m *changingMembers) Admit(h *trivetpb.Hello, r *trivetpb.HelloReply) {
	m.anyMembers.Admit(h, r)
	m.removed.Store(true)
	m.port.CloseUnauthorized()
}

func (m *changingMembers) StillAuthorized(Conn) bool { return !m.removed.Load() }

// A configuration change between a caller's admission and its registration is not missed.
func TestPortRefusesAPeerRemovedDuringItsHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, other := portPair(t, memnet.New())
		n1.Members = &changingMembers{port: n1}
		n3 := other("c1", "n3")
		defer n3.Close()
		n3.Members = anyMembers{1}
		_, err := n3.Dial(t.Context(), StreamRequests, "n1")
		require.ErrorContains(t, err, "the membership just changed")
		synctest.Wait()
		require.Empty(t, n1.Connections())
	})
}

// Unlisted peers share a limit of their own, and take no connections from members. They are disconnected once a
// configuration newer than their claim is committed without them.
func TestPortLimitsUnlistedPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, other := portPair(t, memnet.New())
		n1.Members = anyMembers{5}
		known := n1.Address
		n1.Address = func(id string) (string, error) {
			if id[0] == 'x' {
				return "", errors.New("not known")
			}
			return known(id)
		}
		var ports []*Port
		dial := func(id string, claim uint64) (net.Conn, error) {
			p := other("c1", id)
			p.Members = anyMembers{claim}
			ports = append(ports, p)
			return p.Dial(t.Context(), StreamRequests, "n1")
		}
		_, err := dial("x", 5)
		require.ErrorIs(t, err, errRefused)
		let := 0
		for i := range 200 {
			if _, err := dial(fmt.Sprint("x", i), 10); err == nil {
				let++
			} else {
				require.ErrorContains(t, err, "too many open connections")
			}
		}
		require.Equal(t, maxUnlistedConns, let)
		_, err = dial("n2", 6)
		require.NoError(t, err)

		n1.Members = anyMembers{9}
		n1.CloseUnauthorized()
		require.Len(t, n1.Connections(), maxUnlistedConns+1)
		n1.Members = anyMembers{10}
		n1.CloseUnauthorized()
		synctest.Wait()
		require.Len(t, n1.Connections(), 1)
		_, err = dial("x", 11)
		require.NoError(t, err)
		for _, p := range ports {
			p.Close()
		}
	})
}

// echoServer responds to peer requests from memory. Forwards wait for release.
type echoServer struct {
	release chan struct{}
	Handler
}

func (s echoServer) Forward(ctx context.Context, _ string, r *trivetpb.ForwardRequest) *trivetpb.ForwardReply {
	select {
	case <-s.release:
	case <-ctx.Done():
	}
	return &trivetpb.ForwardReply{Results: make([]*trivetpb.Result, 0)}
}

func (s echoServer) Confirm(r *trivetpb.ConfirmRequest) *trivetpb.ConfirmReply {
	return &trivetpb.ConfirmReply{Term: r.Term}
}

// Each request's timeout is shorter than Port.Silence, but together they exceed it.
func TestConnectionClosesAfterSeveralUnansweredRequestsWithShortTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sn := memnet.New()
		n1, other := portPair(t, sn)
		n1.Serve = func(from Caller, c net.Conn) { Serve(t.Context(), echoServer{}, from, c) }
		n2 := other("c1", "n2")
		defer n2.Close()
		n2.Silence = time.Second
		ps := NewClients(n2)
		confirm := func() error {
			ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
			defer cancel()
			_, err := ps.Call(ctx, "n1", &trivetpb.PeerRequest{
				Request: &trivetpb.PeerRequest_Confirm{Confirm: &trivetpb.ConfirmRequest{Term: 1}},
			})
			return err
		}
		require.NoError(t, confirm())
		time.Sleep(time.Hour) // virtual: with no request in flight, silence is normal
		sn.Set([]string{"n1", "n2"}, func(string, string) bool { return true })
		c := ps.clients["n1"]
		for range 9 {
			require.ErrorIs(t, confirm(), context.DeadlineExceeded)
			require.NotNil(t, c.stream)
		}
		require.ErrorIs(t, confirm(), context.DeadlineExceeded)
		synctest.Wait()
		require.Nil(t, c.stream)
	})
}

// Concurrent requests each get their own response. When the connection closes, those in flight are lost, and
// those never sent are reported as not sent.
func TestConcurrentPeerRequestsGetTheirOwnResponsesOrErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, other := portPair(t, memnet.New())
		release := make(chan struct{})
		n1.Serve = func(from Caller, c net.Conn) { Serve(t.Context(), echoServer{release: release}, from, c) }
		n2 := other("c1", "n2")
		defer n2.Close()
		ps := NewClients(n2)
		forward := func() *trivetpb.PeerRequest {
			return &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Forward{Forward: &trivetpb.ForwardRequest{}}}
		}
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				_, err := ps.Call(t.Context(), "n1", forward())
				if err != nil {
					t.Error(err)
				}
			})
		}
		for term := range uint64(100) {
			wg.Go(func() {
				r, err := ps.Call(t.Context(), "n1", &trivetpb.PeerRequest{
					Request: &trivetpb.PeerRequest_Confirm{Confirm: &trivetpb.ConfirmRequest{Term: term}},
				})
				if err != nil || r.GetConfirm().Term != term {
					t.Error(term, r, err)
				}
			})
		}
		synctest.Wait()
		time.Sleep(time.Second) // virtual: the confirmations have overtaken the forwards
		release <- struct{}{}
		release <- struct{}{}
		release <- struct{}{}
		wg.Wait()

		wg.Go(func() {
			_, err := ps.Call(t.Context(), "n1", forward())
			if err == nil || !bytes.Contains([]byte(err.Error()), []byte("was lost")) {
				t.Error(err)
			}
		})
		time.Sleep(time.Second) // virtual
		n1.Cut()
		wg.Wait()
		_, err := ps.Call(t.Context(), "n1", forward())
		require.ErrorIs(t, err, ErrNotSent)
	})
}

// A connection that falls silent with a request in flight is closed, so that the next request redials.
func TestSilentConnectionIsReplacedAfterAPeerRequestTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sn := memnet.New()
		n1, other := portPair(t, sn)
		n1.Serve = func(from Caller, c net.Conn) { Serve(t.Context(), echoServer{}, from, c) }
		n2 := other("c1", "n2")
		defer n2.Close()
		ps := NewClients(n2)
		confirm := func() error {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_, err := ps.Call(ctx, "n1", &trivetpb.PeerRequest{
				Request: &trivetpb.PeerRequest_Confirm{Confirm: &trivetpb.ConfirmRequest{Term: 1}},
			})
			return err
		}
		require.NoError(t, confirm())
		stream := func() *stream {
			c := ps.clients["n1"]
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.stream
		}
		before := stream()
		sn.Set([]string{"n1", "n2"}, func(string, string) bool { return true })
		require.ErrorIs(t, confirm(), context.DeadlineExceeded)
		sn.Set([]string{"n1", "n2"}, func(string, string) bool { return false })
		synctest.Wait()
		require.NoError(t, confirm())
		require.NotSame(t, before, stream())
	})
}

func TestReadFrameGrowsItsBufferAsDataArrivesAndRejectsOversizedFrames(t *testing.T) {
	frame := func(n int, body []byte) *Frames {
		return &Frames{r: bufio.NewReader(bytes.NewReader(append(binary.BigEndian.AppendUint32(nil, uint32(n)), body...)))}
	}
	big := bytes.Repeat([]byte("0123456789"), 300_000)
	got, err := frame(len(big), big).readFrame(nil)
	require.NoError(t, err)
	require.Equal(t, big, got)
	buf, err := frame(MaxFrame, big[:100]).readFrame(nil)
	require.Error(t, err, "announced, and not sent")
	require.LessOrEqual(t, cap(buf), 2<<20)
	_, err = frame(MaxFrame+1, nil).readFrame(nil)
	require.ErrorContains(t, err, "a frame of")
}

func FuzzPeerPort(f *testing.F) {
	f.Add([]byte{StreamRequests, 0, 0})
	hello, _ := (&trivetpb.Hello{Protocol: 1, ClusterId: "c1", From: "n2", To: "n1"}).MarshalVT()
	f.Add(append([]byte{StreamRequests, 0, byte(len(hello))}, hello...))
	f.Fuzz(func(t *testing.T, b []byte) {
		a, c := net.Pipe()
		p := NewPort(nil, "c1", "n1", slog.New(slog.DiscardHandler))
		p.Address = func(to string) (string, error) { return memnet.Addr(to), nil }
		p.Conns[c] = Conn{}
		go io.Copy(io.Discard, a)
		go func() {
			a.Write(b)
			a.Close()
		}()
		_, kind, from, err := p.acceptHandshake(c)
		if err == nil && (from.ID != "n2" && !ValidID(from.ID) || kind != StreamRaft && kind != StreamRequests) {
			t.Errorf("let in %q as %q", b, from)
		}
		c.Close()
	})
}
