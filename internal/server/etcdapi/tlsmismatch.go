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
	usePlain = "client used TLS on a cleartext etcd API port: use http:// in its endpoints, or start the member with --certs"
	useTLS   = "client sent cleartext to an etcd API port that requires TLS: use https:// in its endpoints, and give it the cluster's ca.crt (--cacert)"
	// refusalTime limits how long a cleartext client has to read the error, and refusedBytes how much of its request
	// is discarded.
	refusalTime, refusedBytes = 500 * time.Millisecond, 256 << 10
)

// tlsMismatchReporter reports clients that use TLS on a cleartext port, or cleartext on a TLS port.
type tlsMismatchReporter struct {
	log      *slog.Logger
	throttle rate.Sometimes
}

func newTLSMismatchReporter(log *slog.Logger) *tlsMismatchReporter {
	return &tlsMismatchReporter{log: log, throttle: rate.Sometimes{Interval: 10 * time.Second}}
}

// checkPlain logs a warning if the first bytes of a cleartext connection are a TLS handshake.
func (r *tlsMismatchReporter) checkPlain(c net.Conn, first []byte) {
	if tlsconn.Begins(first) {
		r.throttle.Do(func() { r.log.Warn(usePlain, "caller", c.RemoteAddr().String()) })
	}
}

// explain responds with an error if err, from the first read, shows that the client does not use TLS. For gRPC
// it only logs: a client that received a response would consider the connection healthy and not fail over.
func (r *tlsMismatchReporter) explain(err error) {
	plain, read := tlsconn.PlainHTTP(err)
	if plain == nil {
		return
	}
	r.throttle.Do(func() { r.log.Warn(useTLS, "caller", plain.RemoteAddr().String()) })
	if bytes.HasPrefix(read, []byte(preface[:4])) {
		return
	}
	const body = `{"error":"` + useTLS + `"}` + "\n"
	_ = plain.SetDeadline(time.Now().Add(refusalTime))
	fmt.Fprintf(plain, "HTTP/1.1 426 Upgrade Required\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", len(body), body)
	_, _ = io.CopyN(io.Discard, plain, refusedBytes) // closing with unread data would reset the connection and could drop the response
}
