package listen

import (
	"bytes"
	"net/http"
	"time"

	"trivet/internal/tlsconn"
)

// refuseTLS responds to a client that began a TLS handshake on a cleartext port. Most clients cannot show that
// response, so it is also logged.
func (s *FastConn) refuseTLS() {
	const text = "this port speaks plain HTTP, and the request began with TLS: use http:// instead of https://"
	s.srv.refusedTLS.Do(func() { s.srv.cfg.Logger.Warn(text, "caller", s.nc.RemoteAddr().String()) })
	_, _ = s.nc.Write(s.srv.unparsedResponse(http.StatusBadRequest, text))
}

// refuseCertificate lingers on a connection whose client presented no acceptable certificate; err is the error
// of the first read. With TLS 1.3, such a client is already sending its request. A reset would make it lose the
// TLS alert, so it could not know that the request was not executed.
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

// refusalTime is how long a cleartext client on a TLS port has to send its request and read the error response.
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
