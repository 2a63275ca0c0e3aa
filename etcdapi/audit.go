package etcdapi

import (
	"context"
	"log/slog"
	"strings"

	"google.golang.org/grpc/metadata"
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

// remote returns the client's address. For a call from the JSON gateway, that is the forwarded address.
func remote(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ""
	}
	if p.Addr.Network() == "bufconn" {
		if by := metadata.ValueFromIncomingContext(ctx, "x-forwarded-for"); len(by) > 0 {
			chain := by[len(by)-1] // the gateway appends to any value that the client sent
			return strings.TrimSpace(chain[strings.LastIndexByte(chain, ',')+1:])
		}
	}
	return p.Addr.String()
}
