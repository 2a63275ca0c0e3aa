package etcdapi

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/proto"
)

// nativeOptions returns the limits for grpc-go's own HTTP/2 transport, which serves a port with neither TLS nor
// RequireToken.
func (s *Server) nativeOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ConnectionTimeout(headerTimeout),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.StaticStreamWindowSize(streamWindowBytes),
		grpc.StaticConnWindowSize(connWindowBytes),
		// The pings detect a client that has stopped reading.
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout, Time: writeTimeout / 2, Timeout: writeTimeout / 2}),
		// The default policy would disconnect clients that ping more than once in five minutes.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}),
		grpc.InTapHandle(s.limitSlowRequest),
	}
}

// slowRequest is how long a request may take to arrive before it counts against MaxHeldBytes.
const slowRequest = time.Second

// limitSlowRequest cancels a call whose request does not arrive within receiveTimeout, or whose slow request
// does not fit in MaxHeldBytes. grpc-go does not report partial messages, so a slow request is charged the
// maximum message size. Client streams are exempt, and so are calls through net/http, which grpcBody limits.
func (s *Server) limitSlowRequest(ctx context.Context, info *tap.Info) (context.Context, error) {
	if method, ok := s.methods[info.FullMethodName]; !ok || method.IsClientStream || ctx.Value(receiveHookKey{}) != nil {
		return ctx, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	arrived := make(chan struct{})
	slow := time.AfterFunc(slowRequest, func() {
		if size := int64(s.cfg.maxMessageBytes()); s.named.bytes.Take("", size) {
			defer s.named.bytes.Release("", size)
			select {
			case <-arrived:
				return
			case <-ctx.Done():
			case <-time.After(receiveTimeout - slowRequest):
			}
		}
		cancel()
	})
	return withReceiveHook(ctx, func(proto.Message) error {
		if slow.Stop() {
			return nil
		}
		select {
		case arrived <- struct{}{}:
			return nil
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}), nil
}
