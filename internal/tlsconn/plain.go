package tlsconn

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
)

// Begins reports whether the first bytes of a connection start a TLS handshake, which no HTTP request does.
func Begins(first []byte) bool { return bytes.HasPrefix(first, []byte{0x16, 3}) }

// PlainHTTP detects a server read error caused by a plain HTTP client. It returns the underlying
// connection and the bytes read so far (at least five), or nil for other errors.
func PlainHTTP(err error) (c net.Conn, read []byte) {
	var wrong tls.RecordHeaderError
	if !errors.As(err, &wrong) {
		return nil, nil
	}
	b, ok := wrong.Conn.(*below)
	if !ok || b.plain == nil {
		return nil, nil
	}
	return b.Conn, append(b.plain, b.left...)
}

// keepPlain saves the bytes read if the connection starts like an HTTP method. Only a few bytes are saved,
// because TLS fails after the five-byte record header.
func (b *below) keepPlain(read []byte) {
	switch {
	case len(read) == 0:
	case b.plain != nil:
		b.plain = append(b.plain, read...)
	case read[0] >= 'A' && read[0] <= 'Z':
		b.plain = bytes.Clone(read)
	default:
		b.notPlain = true
	}
}
