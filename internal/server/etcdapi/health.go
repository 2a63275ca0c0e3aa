package etcdapi

import (
	"context"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

// health implements the gRPC health service. It reports the member's readiness for every service name.
type health struct {
	healthpb.UnimplementedHealthServer
	srv *Server
}

func (h health) Check(context.Context, *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	return &healthpb.HealthCheckResponse{Status: h.status()}, nil
}

// Watch sends the current status, and then each change.
func (h health) Watch(_ *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	for tick, sent := time.Tick(checkInterval), healthpb.HealthCheckResponse_UNKNOWN; ; {
		if now := h.status(); now != sent {
			if err := stream.Send(&healthpb.HealthCheckResponse{Status: now}); err != nil {
				return err
			}
			sent = now
		}
		select {
		case <-tick:
		case <-stream.Context().Done():
			return contextError(stream.Context())
		}
	}
}

func (h health) status() healthpb.HealthCheckResponse_ServingStatus {
	if len(h.srv.notReady()) > 0 {
		return healthpb.HealthCheckResponse_NOT_SERVING
	}
	return healthpb.HealthCheckResponse_SERVING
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
		return s.node.Ready(0)
	}
}
