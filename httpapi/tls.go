package httpapi

import (
	"crypto/tls"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http2/hpack"

	"trivet/internal/h2"
	"trivet/internal/tlsconn"
)

// CertificateSource has a server's certificate, which may be replaced at any time.
type CertificateSource interface {
	// Certificate returns the present one, with its Leaf. It is called by several goroutines at once, which do not change it.
	Certificate() *tls.Certificate
}

// refuseTLS answers a caller that has begun TLS at a port without. Most clients cannot show that answer, so it is in the log too.
func (s *simpleConn) refuseTLS() {
	const text = "this port speaks plain HTTP, and the request began with TLS: use http:// instead of https://"
	s.srv.refusedTLS.Do(func() { s.srv.cfg.Logger.Warn(text, "caller", s.nc.RemoteAddr().String()) })
	_, _ = s.nc.Write(s.srv.unparsedResponse(http.StatusBadRequest, text))
}

// refuseCertificate ends a connection whose caller has shown no certificate that is accepted; err is that of
// the first read. With TLS 1.3 such a caller is sending its request already. If that were answered by a reset,
// it would lose the alert, and could not know that the request was not carried out.
func (s *simpleConn) refuseCertificate(err error) {
	if !tlsconn.RefusedCertificate(err) {
		return
	}
	s.srv.refusedTLS.Do(func() {
		s.srv.cfg.Logger.Warn("a caller has no certificate of the CA for callers", "caller", s.nc.RemoteAddr().String(), "error", err)
	})
	if tcp, ok := s.nc.(*tlsconn.Conn).Below().(halfCloser); ok {
		s.nc = tcp
		s.linger()
	}
}

// refusalTime is how long a caller without TLS has to send its request and to take the refusal.
const refusalTime = 2 * time.Second

// refusePlain answers a caller that has sent plain HTTP to a port with TLS.
func (s *simpleConn) refusePlain(err error) {
	const text = "the request was plain HTTP: use https:// instead of http://"
	plain, read := tlsconn.PlainHTTP(err)
	if plain == nil {
		return
	}
	_ = plain.SetDeadline(time.Now().Add(refusalTime))
	if h2.Begins(read) {
		status, headers, body := s.srv.unparsedAnswer(http.StatusUpgradeRequired, text)
		fields := []hpack.HeaderField{{Name: ":status", Value: strconv.Itoa(status)}}
		for _, h := range headers {
			fields = append(fields, hpack.HeaderField{Name: strings.ToLower(h[0]), Value: h[1]})
		}
		_ = h2.Refuse(plain, read, fields, body)
	} else {
		_, _ = plain.Write(s.srv.unparsedResponse(http.StatusUpgradeRequired, text))
	}
	if tcp, ok := plain.(halfCloser); ok { // so that the caller can read the answer
		s.nc = tcp
		s.linger()
	}
}
