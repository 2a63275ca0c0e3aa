package etcdapi

import (
	"context"
	"net"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"trivet/internal/access"
	"trivet/internal/tlsconn"
	"trivet/internal/trivetpb"
)

type identitiesKey struct{}

// withIdentities records the identities of a connection's client certificate. The port has completed the
// handshake.
func withIdentities(ctx context.Context, c net.Conn) context.Context {
	if secured, ok := c.(*sniffedConn).Conn.(*tlsconn.Conn); ok {
		return context.WithValue(ctx, identitiesKey{}, access.Identities(secured.ConnectionState()))
	}
	return ctx
}

func identitiesOf(ctx context.Context) []string {
	identities, _ := ctx.Value(identitiesKey{}).([]string)
	return identities
}

// certificateCaller authenticates a request by its client certificate.
func (s *Server) certificateCaller(ctx context.Context, identities []string) (*access.Token, error) {
	token, p := s.gate.IdentifyCertificate(identities, func() context.Context { return ctx })
	switch {
	case p == nil:
		return token, nil
	case p.Code == trivetpb.Code_UNAUTHENTICATED:
		// Return etcd's error for a missing user name: clients that have a password recognize its text and log
		// in.
		s.unboundCertificates.Do(func() { s.cfg.Logger.Warn("etcd client rejected: "+p.Detail, "caller", remote(ctx)) })
		return nil, rpctypes.ErrGRPCUserEmpty
	}
	return nil, errorOf(ctx, p)
}
