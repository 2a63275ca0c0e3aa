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

// This file describes permanent connection errors, which should not be retried.

// Unusable is a permanent connection error, such as an untrusted certificate. The request was not
// sent.
type Unusable struct {
	why   string
	cause error
}

func (e *Unusable) Error() string { return e.why }
func (e *Unusable) Unwrap() error { return e.cause }

// wrapIfUnusable wraps err in an *Unusable if it is permanent.
func wrapIfUnusable(asked *url.URL, err error) error {
	why := peerPortAdvice(err)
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

// peerPortAdvice returns advice if err came from connecting to a peer port, and "" otherwise.
func peerPortAdvice(err error) string {
	var otherName x509.HostnameError
	if !errors.As(err, &otherName) || otherName.Certificate == nil {
		return ""
	}
	id := certs.MemberID(otherName.Certificate)
	if id == "" {
		return ""
	}
	return fmt.Sprintf("this is the peer port of %s (--peer): use its API port (--api), usually %s", id, APIPort)
}
