package listen

import (
	"bytes"
	"net/http"
	"time"

	"trivet/internal/tlsconn"
)

// refuseTLS responds to a client that has begun TLS at a port without. Most clients cannot show that response, so it is in the log too.
func (s *FastConn) refuseTLS() {
	const text = "this port speaks plain HTTP, and the request began with TLS: use http:// instead of https://"
	s.srv.refusedTLS.Do(func() { s.srv.cfg.Logger.Warn(text, "caller", s.nc.RemoteAddr().String()) })
	_, _ = s.nc.Write(s.srv.unparsedResponse(http.StatusBadRequest, text))
}

// refuseCertificate ends a connection whose client has shown no certificate that is accepted; err is that of
// the first read. With TLS 1.3 such a client is sending its request already. If that were met with a reset,
// it would lose the alert, and could not know that the request was not carried out.
func (s *FastConn) refuseCertificate(err error) {
	if !tlsconn.RefusedCertificate(err) {
		return
	}
	s.srv.refusedTLS.Do(func() {
		s.srv.cfg.Logger.Warn("a client presented no certificate signed by the client CA", "caller", s.nc.RemoteAddr().String(), "error", err)
	})
	if tcp, ok := s.nc.(*tlsconn.Conn).Below().(halfCloser); ok {
		s.nc = tcp
		s.linger()
	}
}

// refusalTime is how long a client without TLS has to send its request and to take the refusal.
const refusalTime = 2 * time.Second

// UseHTTPS is the error text for a cleartext request to a TLS port.
const UseHTTPS = "the request was plain HTTP: use https:// instead of http://"

// refusePlain responds to a client that sent cleartext HTTP to a TLS port; err is the error of the
// first read. For HTTP/2 it sets missingTLS, and leaves the response to net/http.
func (s *FastConn) refusePlain(err error) {
	plain, read := tlsconn.PlainHTTP(err)
	tcp, ok := plain.(halfCloser)
	if !ok {
		return
	}
	s.nc = tcp
	if bytes.HasPrefix(read, []byte("PRI ")) {
		s.in, s.conn.missingTLS = read, true
		time.AfterFunc(refusalTime, func() { tcp.Close() })
		return
	}
	_ = tcp.SetDeadline(time.Now().Add(refusalTime))
	_, _ = tcp.Write(s.srv.unparsedResponse(http.StatusUpgradeRequired, UseHTTPS))
	s.linger()
}
