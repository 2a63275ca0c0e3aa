package connect

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"time"

	"trivet/internal/certs"
	"trivet/internal/tlsconn"
)

// Why an endpoint is no use, in words. None of these reasons passes by itself, so nobody should wait for
// it.

// Unusable is the error of a connection that will fail again: for example, the node's certificate is not
// trusted. Nothing was sent.
type Unusable struct {
	why   string
	cause error
}

func (e *Unusable) Error() string { return e.why }
func (e *Unusable) Unwrap() error { return e.cause }

// explained returns the *unusable for err, with which a request to a node has ended; err itself if it may pass.
func explained(asked *url.URL, err error) error {
	why := memberPort(err)
	switch {
	case why != "":
	case errors.Is(err, certs.ErrOtherCluster):
		why = err.Error()
	case tlsconn.WillNotPass(err):
		why = tlsconn.Explain(asked.Hostname(), err, time.Now())
	}
	if why == "" {
		return err
	}
	return &Unusable{why, err}
}

// memberPort explains an error that comes from the port for members; "" for any other.
func memberPort(err error) string {
	var otherName x509.HostnameError
	if !errors.As(err, &otherName) || otherName.Certificate == nil {
		return ""
	}
	id := certs.MemberID(otherName.Certificate)
	if id == "" {
		return ""
	}
	return fmt.Sprintf("this is the port of %s for other members (--peer): use that of its API (--api), usually %s", id, APIPort)
}
