package serve

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"

	"trivet/client"
	"trivet/raftnode"
)

// errNewCertificates means that a joining member has replaced its certificates and must restart to use them.
var errNewCertificates = errors.New("the certificates were replaced")

// replaceStaleCerts runs just before a member joins. The member's certificates may predate a rotation of the
// CA, as when a pod unpacks them from its original Secret. No peer would accept those, so it obtains new ones
// with its join token.
func (f *process) replaceStaleCerts(ctx context.Context, endpoints []string, access joinAccess, report func(why string)) error {
	if access.token == "" || f.replacedCerts {
		return nil
	}
	// Fetch the current CA. The join token's fingerprint cannot identify it, because the fingerprint may be
	// that of the issuer of a --tls-cert.
	response, err := sendToAny(ctx, endpoints, access, client.JSONRequest{Method: http.MethodGet, Path: "/v1/ca", Idempotent: true}, report)
	if err != nil {
		return err
	}
	if ca, _ := pem.Decode(response); ca == nil || bytes.Equal(ca.Bytes, f.certDir.CA.Cert.Raw) {
		return nil
	}
	if err := f.fetchCerts(ctx, f.id, f.role.Value, f.hosts(&raftnode.Config{}), endpoints, access, report); err != nil {
		return fmt.Errorf("the certificates in %s are not from this cluster's current CA, and cannot be replaced: %w", f.certs, err)
	}
	f.replacedCerts = true
	f.held.release()
	f.log.Warn("replaced certificates from another CA; the old files are in a subdirectory", "node", f.id, "certs", f.certs)
	return errNewCertificates
}
