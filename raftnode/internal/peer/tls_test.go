package peer

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/certs"
	"trivet/raftnode/internal/memnet"
)

// certificates returns a function that issues the credentials of one cluster's members.
func certificates(t testing.TB) func(id string) *TLS {
	ca, err := certs.NewAuthority(time.Now())
	require.NoError(t, err)
	return func(id string) *TLS {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		require.NoError(t, err)
		cert, err := ca.SignMember(id, key.Public(), time.Now())
		require.NoError(t, err)
		return &TLS{Certificate: tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, CA: ca.Cert}
	}
}

// firstFlight returns the first bytes that a TLS client sends.
func firstFlight(t *testing.T, as *TLS) []byte {
	a, b := net.Pipe()
	go tls.Client(a, as.config()).Handshake()
	head := make([]byte, 5)
	_, err := io.ReadFull(b, head)
	require.NoError(t, err)
	rest := make([]byte, int(head[3])<<8|int(head[4]))
	_, err = io.ReadFull(b, rest)
	require.NoError(t, err)
	a.Close()
	b.Close()
	return append(head, rest...)
}

// Connections that stall during or after the TLS handshake hold only handshake slots, and not for long. A
// member can connect meanwhile.
func TestTLSHandshakeLimitsUnidentifiedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sn := memnet.New()
		n1, other := portPair(t, sn)
		of := certificates(t)
		n1.TLS = of("n1")
		unlisted := of("x")
		hello := firstFlight(t, unlisted)
		var conns []net.Conn
		for i := range 1000 {
			c, err := sn.Dial(t.Context(), "stranger", memnet.Addr("n1"))
			require.NoError(t, err)
			conns = append(conns, c)
			switch i % 4 {
			case 0:
				c.Write(hello[:1])
			case 1:
				c.Write(hello[:len(hello)/2])
			case 2:
				c.Write(hello)
			case 3: // completes the TLS handshake, and then stays silent
				go tls.Client(c, unlisted.config()).Handshake()
			}
			require.LessOrEqual(t, len(n1.Connections()), maxHandshakes+1)
		}
		n2 := other("c1", "n2")
		defer n2.Close()
		n2.TLS = of("n2")
		c, err := n2.Dial(t.Context(), StreamRequests, "n1")
		require.NoError(t, err)
		time.Sleep(2 * helloTimeout) // virtual
		left := n1.Connections()
		require.Len(t, left, 1)
		require.Equal(t, "n2", left[0].ID)
		n2.Release(c)
		for _, c := range conns {
			c.Close()
		}
	})
}

// A member without a certificate says so, instead of letting the caller wait.
func TestMemberWithoutACertificateRefusesTLSDialsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, other := portPair(t, memnet.New())
		n2 := other("c1", "n2")
		defer n2.Close()
		n2.TLS = certificates(t)("n2")
		n2.Members = strictMembers{}
		began := time.Now()
		_, err := n2.Dial(t.Context(), StreamRequests, "n1")
		require.ErrorContains(t, err, "start n1 with --certs")
		require.Less(t, time.Since(began), 10*time.Millisecond)
		require.Equal(t, []string{"start n1 with --certs"}, n2.Refusals())
		n2.Members = anyMembers{}
		c, err := n2.Dial(t.Context(), StreamRequests, "n1")
		require.NoError(t, err, "it goes on without, if that is allowed")
		require.Empty(t, n2.Refusals())
		n2.Release(c)
	})
}

// strictMembers refuses peers without TLS.
type strictMembers struct{ anyMembers }

func (strictMembers) Distrusts(c Conn) string {
	if c.Key == "" {
		return "start " + c.ID + " with --certs"
	}
	return ""
}

// Close returns at once even if the peer does not read, where a close_notify alert would block.
func TestTLSCloseDoesNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		of := certificates(t)
		a, b := net.Pipe() // unbuffered
		n1, n2 := &Port{ID: "n1", TLS: of("n1")}, &Port{ID: "n2", TLS: of("n2")}
		recordPeer := make(chan net.Conn)
		go func() {
			var first [1]byte
			io.ReadFull(b, first[:])
			c, err := n1.acceptTLS(b)
			if err != nil {
				t.Error(err)
			}
			recordPeer <- c
		}()
		c, err := n2.dialTLS(a, "n1")
		require.NoError(t, err)
		<-recordPeer
		began := time.Now()
		c.Close()
		require.Zero(t, time.Since(began))
		b.Close()
	})
}

func FuzzTLSPort(f *testing.F) {
	of := certificates(f)
	n1 := of("n1")
	f.Add([]byte{0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, with := range []*TLS{nil, n1} {
			a, c := net.Pipe()
			go io.Copy(io.Discard, a)
			go func() {
				a.Write(b)
				a.Close()
			}()
			if _, err := (&Port{ID: "n1", TLS: with}).acceptTLS(c); err == nil {
				t.Errorf("a handshake with %q", b)
			}
			c.Close()
		}
	})
}

// BenchmarkTLSHandshake measures the cost of a new connection to both sides.
func BenchmarkTLSHandshake(b *testing.B) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	defer ln.Close()
	of := certificates(b)
	n1, n2 := &Port{ID: "n1", TLS: of("n1")}, &Port{ID: "n2", TLS: of("n2")}
	n1.TLS.CA = n2.TLS.CA
	go func() {
		for {
			socket, err := ln.Accept()
			if err != nil {
				return
			}
			io.ReadFull(socket, make([]byte, 1))
			if c, err := n1.acceptTLS(socket); err == nil {
				c.Write([]byte{1})
			}
			socket.Close()
		}
	}()
	for b.Loop() {
		socket, err := net.Dial("tcp", ln.Addr().String())
		require.NoError(b, err)
		c, err := n2.dialTLS(socket, "n1")
		require.NoError(b, err)
		io.ReadFull(c, make([]byte, 1))
		c.Close()
	}
}
