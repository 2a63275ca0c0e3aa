package etcdapi

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"trivet/internal/tlsconn"
)

const (
	useTLS = "this port of etcd's API speaks TLS, and the caller does not: use https:// in its endpoints, and give it the cluster's ca.crt (--cacert)"
	// refusalTime is how long such a caller has to read that, and refusedBytes how much of its request is read meanwhile.
	refusalTime, refusedBytes = 500 * time.Millisecond, 256 << 10
)

// refusals says why callers without TLS are not served.
type refusals struct {
	log    *slog.Logger
	seldom rate.Sometimes
}

func newRefusals(log *slog.Logger) *refusals {
	return &refusals{log: log, seldom: rate.Sometimes{Interval: 10 * time.Second}}
}

// explain does so if that is why the first read of a connection has failed with err. For gRPC it is only in the log: a client that
// got an answer would take the connection for a good one, and send calls there instead of to the members that still serve it.
func (r *refusals) explain(err error) {
	plain, read := tlsconn.PlainHTTP(err)
	if plain == nil {
		return
	}
	r.seldom.Do(func() { r.log.Warn(useTLS, "caller", plain.RemoteAddr().String()) })
	if bytes.HasPrefix(read, []byte(preface)) {
		return
	}
	const body = `{"error":"` + useTLS + `"}` + "\n"
	_ = plain.SetDeadline(time.Now().Add(refusalTime))
	fmt.Fprintf(plain, "HTTP/1.1 426 Upgrade Required\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", len(body), body)
	_, _ = io.CopyN(io.Discard, plain, refusedBytes) // closing with unread bytes would reset the connection, and may lose the answer
}
