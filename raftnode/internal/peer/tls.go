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

	"trivet/internal/certs"
	"trivet/internal/tlsconn"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

// TLS and plaintext connections share one port, and are told apart by their first byte. The member handshake is
// the same for both, and follows the TLS handshake.
//
// TLS only proves that the peer holds its certificate's private key. Members.Distrusts decides whether that key
// belongs to the member. The caller decides during the TLS handshake. The receiver decides after the caller's
// Hello, so that it can refuse with a descriptive HelloReply instead of a TLS alert. It sends nothing else
// before then.

// TLS holds a port's TLS credentials.
type TLS struct {
	Certificate tls.Certificate
	CA          *x509.Certificate
	// signed caches the SHA-256 of each certificate whose CA signature was verified. Verification is a tenth of
	// a handshake, and members reconnect often. Only certificates of the CA can grow the cache.
	signed sync.Map
}

// Proof describes a peer's certificate. It is zero without TLS.
type Proof struct {
	// Key is the hash of its public key (raftconf.KeyOf).
	Key string
	// Signed is set if the CA signed the certificate, regardless of its validity period. CertID is the member
	// ID in the certificate, or "".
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

// config returns the settings common to clients and servers.
func (t *TLS) config() *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{t.Certificate},
		MinVersion:   tls.VersionTLS13,
		// A resumed session would not prove possession of the current key.
		SessionTicketsDisabled: true,
		// With dynamic sizing, a connection starts with small records, each of which costs a write.
		DynamicRecordSizingDisabled: true,
		ClientAuth:                  tls.RequireAnyClientCert,
		InsecureSkipVerify:          true, // Members.Distrusts verifies the peer instead
	}
}

// recordHandshake is the first byte of a TLS connection.
const recordHandshake = 0x16

// errNoTLS means that the peer responded to a TLS handshake in plaintext, because it has no certificate.
var errNoTLS = errors.New("it does not use TLS")

// errDistrusted reports that a dialed peer cannot prove that it is the intended member.
type errDistrusted struct{ why string }

func (e *errDistrusted) Error() string { return e.why }

// dialTLS performs the client side of the TLS handshake with a member.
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
	c.Conn = tlsconn.Client(c.wrapSocket(socket), config)
	err := c.Handshake()
	header := tls.RecordHeaderError{}
	switch {
	case err == nil:
		return c, nil
	case errors.As(err, &header):
		return nil, errNoTLS
	}
	return nil, err
}

// acceptTLS performs the server side of the TLS handshake, whose first byte has already been read.
func (p *Port) acceptTLS(socket net.Conn) (net.Conn, error) {
	if p.TLS == nil {
		return nil, refuseTLS(socket, p.ID)
	}
	c := &tlsConn{socket: socket}
	c.Conn = tlsconn.Server(c.wrapSocket(&unread{socket, []byte{recordHandshake}}), p.TLS.config())
	if err := c.Handshake(); err != nil {
		return nil, err
	}
	c.proof = p.TLS.proof(c.ConnectionState().PeerCertificates[0])
	return c, nil
}

// refuseTLS responds to a TLS ClientHello in plaintext, which tells the caller that this member has no
// certificate. It first reads the whole record, because closing a connection with unread data may discard the
// response.
func refuseTLS(socket net.Conn, id string) error {
	var head [4]byte // the rest of the record header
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

// tlsConn is a TLS connection together with the Proof from the peer's certificate.
type tlsConn struct {
	*tlsconn.Conn
	socket net.Conn
	proof  Proof
	below  progressConn
}

// progressConn wraps the socket below TLS to observe progress, because TLS returns nothing until a record of up
// to 16 KiB is complete. Only the reading goroutine uses its fields.
type progressConn struct {
	net.Conn
	// arriving, if set, is called when part of a record has arrived and more is to come.
	arriving func()
	partial  bool // set once the TLS connection's current Read has received some bytes
}

func (c *tlsConn) wrapSocket(socket net.Conn) net.Conn {
	c.below.Conn = socket
	return &c.below
}

func (c *tlsConn) Read(b []byte) (int, error) {
	c.below.partial = false
	return c.Conn.Read(b)
}

func (c *progressConn) Read(b []byte) (int, error) {
	if c.partial && c.arriving != nil {
		c.arriving()
	}
	n, err := c.Conn.Read(b)
	c.partial = n > 0
	return n, err
}

// whileArriving makes Read on a TLS connection call f whenever part of a record has arrived. It does nothing
// for other connections.
func whileArriving(c net.Conn, f func()) {
	if c, ok := c.(*tlsConn); ok {
		c.below.arriving = f
	}
}

// Close closes the socket without a close_notify alert, which could block on a peer that is not reading.
// Messages carry their length, so a truncated one is still detected.
func (c *tlsConn) Close() error { return c.socket.Close() }

// socketOf returns the connection below TLS, which is its key in Port.Conns.
func socketOf(c net.Conn) net.Conn {
	if c, ok := c.(*tlsConn); ok {
		return c.socket
	}
	return c
}

// proofOf returns the peer's proof, which is zero without TLS.
func proofOf(c net.Conn) Proof {
	if c, ok := c.(*tlsConn); ok {
		return c.proof
	}
	return Proof{}
}

// unread replays bytes that were already read from a connection.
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
