package etcdapi

import (
	"context"
	"log/slog"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"trivet/internal/access"
)

// audit logs a call that requires admin permission, with its result.
func (s *Server) audit(ctx context.Context, method string, caller *access.Token, err error) {
	result := []slog.Attr{slog.String("status", status.Code(err).String())}
	if err != nil {
		result = append(result, slog.String("detail", status.Convert(err).Message()))
	}
	s.audited.Write(ctx, remote(ctx), "gRPC", method, caller, err != nil, result...)
}

// remote returns the client's address.
func remote(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	if c := callOf(ctx); c != nil {
		return c.host
	}
	return ""
}
