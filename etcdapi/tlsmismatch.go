package etcdapi

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"golang.org/x/time/rate"

	"trivet/internal/tlsconn"
)

const (
	usePlain = "this port of etcd's API speaks no TLS, and the caller does: use http:// in its endpoints, or start the member with --certs"
	useTLS   = "this port of etcd's API speaks TLS, and the caller does not: use https:// in its endpoints, and give it the cluster's ca.crt (--cacert)"
	// refusalTime is how long a caller without TLS has to read that, and refusedBytes how much of its request is read meanwhile.
	refusalTime, refusedBytes = 500 * time.Millisecond, 256 << 10
)

// refusals says why callers are not served who speak TLS to a port without it, or the other way round.
type refusals struct {
	log    *slog.Logger
	seldom rate.Sometimes
}

func newRefusals(log *slog.Logger) *refusals {
	return &refusals{log: log, seldom: rate.Sometimes{Interval: 10 * time.Second}}
}

// checkPlain looks at the first bytes of a connection. A client that has begun TLS can show no answer.
func (r *refusals) checkPlain(c net.Conn, first []byte) {
	if tlsconn.Begins(first) {
		r.seldom.Do(func() { r.log.Warn(usePlain, "caller", c.RemoteAddr().String()) })
	}
}

// explain tells a caller without TLS, if that is why the first read of its connection has failed with err. For gRPC it is only in the log: a client that
// got an answer would take the connection for a good one, and send calls there instead of to the members that still serve it.
func (r *refusals) explain(err error) {
	plain, read := tlsconn.PlainHTTP(err)
	if plain == nil {
		return
	}
	r.seldom.Do(func() { r.log.Warn(useTLS, "caller", plain.RemoteAddr().String()) })
	if bytes.HasPrefix(read, []byte(preface[:4])) {
		return
	}
	const body = `{"error":"` + useTLS + `"}` + "\n"
	_ = plain.SetDeadline(time.Now().Add(refusalTime))
	fmt.Fprintf(plain, "HTTP/1.1 426 Upgrade Required\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", len(body), body)
	_, _ = io.CopyN(io.Discard, plain, refusedBytes) // closing with unread bytes would reset the connection, and may lose the answer
}
