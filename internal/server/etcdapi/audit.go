package etcdapi

import (
	"context"
	"log/slog"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"trivet/internal/access"
	"trivet/internal/server/gate"
)

// audit logs a call that requires admin permission, with its result. The object attributes name its target.
func (s *Server) audit(ctx context.Context, method string, caller *access.Token, err error, object ...slog.Attr) {
	r := gate.Record{Remote: remote(ctx), Method: "gRPC", Path: method, Caller: caller, Object: object}
	r.Result = []slog.Attr{slog.String("status", status.Code(err).String())}
	if err != nil {
		r.Result = append(r.Result, slog.String("detail", status.Convert(err).Message()))
	}
	switch status.Code(err) {
	case codes.OK:
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled: // the call may have been applied, unless the caller lacked permission
		if caller == nil && s.cfg.RequireToken || caller != nil && !caller.Admin {
			r.Effect = gate.Refused
		}
	default:
		r.Effect = gate.Refused
	}
	s.audited.Write(ctx, r)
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
