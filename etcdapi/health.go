package etcdapi

import (
	"context"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"trivet/store"
)

// health implements the gRPC health service. It reports the member's readiness for every service name.
type health struct {
	healthpb.UnimplementedHealthServer
	srv *Server
}

func (h health) Check(context.Context, *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	status := healthpb.HealthCheckResponse_SERVING
	if len(h.srv.notReady()) > 0 {
		status = healthpb.HealthCheckResponse_NOT_SERVING
	}
	return &healthpb.HealthCheckResponse{Status: status}, nil
}

// notReady returns the reasons why the member cannot serve requests, if any. A secured member hides the details,
// because they include member names and addresses.
func (s *Server) notReady() []string {
	reasons := s.reasons()
	if s.cfg.RequireToken && len(reasons) > 0 {
		return []string{"see trivet status"}
	}
	return reasons
}

func (s *Server) reasons() []string {
	select {
	case <-s.stopping:
		return []string{"the member is stopping"}
	default:
		reasons := s.node.Ready(0)
		if s.cfg.RequireToken && s.node.Store().Level() < store.LevelTokens {
			reasons = append(reasons[:len(reasons):len(reasons)], "API tokens are not available yet")
		}
		return reasons
	}
}
