package peer

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"

	"trivet/internal/certs"
	"trivet/internal/tlsconn"
	"trivet/raftnode/internal/raftconf"
	"trivet/trivetpb"
)

// Connections under TLS come to the same port as those without. A connection that begins with the first
// byte of a TLS handshake is one; after it, the same handshake between members follows as without TLS.
//
// TLS proves that the other side has the private key of the certificate that it shows. Whether that key is
// the member's is decided by Members.Distrusts. The one that calls decides during the TLS handshake. The one
// that is called decides after it, when the caller has said who it is: so the refusal is a HelloReply, which
// says what is wrong, and not one of TLS's few numbers. The caller has got nothing else until then.

// TLS holds a port's TLS credentials.
type TLS struct {
	Certificate tls.Certificate
	CA          *x509.Certificate
	// signed has the SHA-256 of each certificate that was found to be signed by the CA. That takes a tenth of
	// a handshake, and members connect again and again. Strangers cannot add to it.
	signed sync.Map
}

// Proof describes a peer's certificate. It is zero without TLS.
type Proof struct {
	// Key is its public key (raftconf.KeyOf).
	Key string
	// Signed is set if the CA signed its certificate, whatever the dates in that are. CertID is the member
	// that the certificate names, "" for none.
	Signed bool
	CertID string
}

func (t *TLS) proof(cert *x509.Certificate) Proof {
	return Proof{
		Key:    raftconf.KeyOf(cert.RawSubjectPublicKeyInfo),
		Signed: t.isSigned(cert),
		CertID: certs.MemberID(cert),
	}
}

func (t *TLS) isSigned(cert *x509.Certificate) bool {
	sum := sha256.Sum256(cert.Raw)
	if _, known := t.signed.Load(sum); known {
		return true
	}
	if t.CA == nil || cert.CheckSignatureFrom(t.CA) != nil {
		return false
	}
	t.signed.Store(sum, true)
	return true
}

// config returns the settings that both sides share.
func (t *TLS) config() *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{t.Certificate},
		MinVersion:   tls.VersionTLS13,
		// A session that is resumed proves nothing about the present key.
		SessionTicketsDisabled: true,
		// Else a connection that was idle for a second begins with small records, each a write.
		DynamicRecordSizingDisabled: true,
		ClientAuth:                  tls.RequireAnyClientCert,
		InsecureSkipVerify:          true, // names and dates mean nothing here: see Members.Distrusts
	}
}

// recordHandshake is the first byte of a TLS connection.
const recordHandshake = 0x16

// errNoTLS is wrapped by the end of a TLS handshake with a member that said that it has no certificate.
var errNoTLS = errors.New("it does not use TLS")

// errMaybeNoTLS is wrapped by the end of one that the other side just closed. Versions that know no TLS do
// so.
var errMaybeNoTLS = errors.New("the connection was closed in the TLS handshake")

// errDistrusted is the end of a TLS handshake with somebody who is not the member that was called.
type errDistrusted struct{ why string }

func (e *errDistrusted) Error() string { return e.why }

// dialTLS puts a connection to a member under TLS.
func (p *Port) dialTLS(socket net.Conn, id string) (net.Conn, error) {
	config := p.TLS.config()
	c := &tlsConn{socket: socket}
	config.VerifyConnection = func(s tls.ConnectionState) error {
		c.proof = p.TLS.proof(s.PeerCertificates[0])
		if why := p.distrusts(Conn{ID: id, Proof: c.proof}); why != "" {
			return &errDistrusted{why}
		}
		return nil
	}
	c.Conn = tlsconn.Client(c.sense(socket), config)
	err := c.Handshake()
	header := tls.RecordHeaderError{}
	switch {
	case err == nil:
		return c, nil
	case errors.As(err, &header):
		return nil, errNoTLS
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return nil, fmt.Errorf("%w: %w", errMaybeNoTLS, err)
	}
	return nil, err
}

// acceptTLS is dialTLS for the side that was called, which has read the first byte.
func (p *Port) acceptTLS(socket net.Conn) (net.Conn, error) {
	if p.TLS == nil {
		return nil, refuseTLS(socket, p.ID)
	}
	c := &tlsConn{socket: socket}
	c.Conn = tlsconn.Server(c.sense(&unread{socket, []byte{recordHandshake}}), p.TLS.config())
	if err := c.Handshake(); err != nil {
		return nil, err
	}
	c.proof = p.TLS.proof(c.ConnectionState().PeerCertificates[0])
	return c, nil
}

// refuseTLS answers the first message of a TLS handshake with what is no TLS, by which the caller knows
// that this member has no certificate. The message is read to its end, as a connection that is closed over
// unread bytes may lose the answer.
func refuseTLS(socket net.Conn, id string) error {
	var head [4]byte // of the record, behind its first byte
	if _, err := io.ReadFull(socket, head[:]); err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, socket, int64(binary.BigEndian.Uint16(head[2:]))); err != nil {
		return err
	}
	refused := fmt.Sprintf("member %s does not use TLS: start it with --certs", id)
	if err := writeHello(socket, &trivetpb.HelloReply{Refused: refused}); err != nil {
		return err
	}
	return errors.New(refused)
}

// tlsConn is a connection under TLS.
type tlsConn struct {
	*tlsconn.Conn
	socket net.Conn
	proof  Proof // of the other side
	below  sensedConn
}

// sensedConn lies below TLS, which returns nothing until a record of up to 16 KiB is complete. Its fields belong to the reader.
type sensedConn struct {
	net.Conn
	// arriving, if set, is called when part of a record has arrived and more is to come.
	arriving func()
	partial  bool // the current Read of the TLS connection has received something
}

func (c *tlsConn) sense(socket net.Conn) net.Conn {
	c.below.Conn = socket
	return &c.below
}

func (c *tlsConn) Read(b []byte) (int, error) {
	c.below.partial = false
	return c.Conn.Read(b)
}

func (c *sensedConn) Read(b []byte) (int, error) {
	if c.partial && c.arriving != nil {
		c.arriving()
	}
	n, err := c.Conn.Read(b)
	c.partial = n > 0
	return n, err
}

// whileArriving has f called, within Read, for the progress that TLS would hide.
func whileArriving(c net.Conn, f func()) {
	if c, ok := c.(*tlsConn); ok {
		c.below.arriving = f
	}
}

// Close says no goodbye, as that may wait for a member that does not read: connections are closed by
// goroutines that must not wait. What is read from a connection has its length before it, so nobody takes a
// part for the whole.
func (c *tlsConn) Close() error { return c.socket.Close() }

// socketOf returns the connection below TLS, by which the port knows it.
func socketOf(c net.Conn) net.Conn {
	if c, ok := c.(*tlsConn); ok {
		return c.socket
	}
	return c
}

// proofOf returns what the other side of a connection has proven.
func proofOf(c net.Conn) Proof {
	if c, ok := c.(*tlsConn); ok {
		return c.proof
	}
	return Proof{}
}

// unread is a connection of which the first bytes were read already.
type unread struct {
	net.Conn
	first []byte
}

func (u *unread) Read(b []byte) (int, error) {
	if len(u.first) > 0 {
		n := copy(b, u.first)
		u.first = u.first[n:]
		return n, nil
	}
	return u.Conn.Read(b)
}
