package etcdapi

import (
	"context"
	"errors"
	"runtime/debug"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	_ "google.golang.org/grpc/encoding/gzip" // etcd accepts compressed messages
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// newGRPCServer returns a gRPC server with the services that this package implements.
func (s *Server) newGRPCServer() *grpc.Server {
	g := grpc.NewServer(append(s.nativeOptions(),
		grpc.ForceServerCodecV2(newCodec()),
		grpc.MaxRecvMsgSize(s.cfg.maxMessageBytes()), // also applies after decompression
		grpc.UnaryInterceptor(s.interceptUnary),
		grpc.StreamInterceptor(s.interceptStream),
	)...)
	s.registerServices(g)
	reflection.Register(g)
	return g
}

func (s *Server) registerServices(g grpc.ServiceRegistrar) {
	pb.RegisterKVServer(g, s)
	pb.RegisterWatchServer(g, s)
	pb.RegisterLeaseServer(g, s)
	pb.RegisterClusterServer(g, s)
	pb.RegisterMaintenanceServer(g, s)
	pb.RegisterAuthServer(g, auth{srv: s})
	healthpb.RegisterHealthServer(g, health{srv: s})
	v3lockpb.RegisterLockServer(g, locks{srv: s})
	v3electionpb.RegisterElectionServer(g, elections{srv: s})
}

// methodsOf returns the methods of a server by their full names.
func methodsOf(g *grpc.Server) map[string]grpc.MethodInfo {
	methods := map[string]grpc.MethodInfo{}
	for service, info := range g.GetServiceInfo() {
		for _, m := range info.Methods {
			methods["/"+service+"/"+m.Name] = m
		}
	}
	return methods
}

// errDefaultTimeout is the cause of a context that ended because of requestTimeout, and not because of the
// client's own deadline.
var errDefaultTimeout = errors.New("default request timeout exceeded")

func (s *Server) interceptUnary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (response any, err error) {
	defer s.metrics.unaryEnded(info.FullMethod, time.Now(), &err)
	defer s.recoverPanic(info.FullMethod, &err)
	if err := messageReceived(ctx, request); err != nil {
		return nil, err
	}
	ctx, c, err := s.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer c.leave()
	if c.writer == nil && !c.request.grow(int64(proto.Size(request.(proto.Message)))) { // for calls through net/http, the body was counted as it arrived
		return nil, errTooManyCalls
	}
	c.redirect = errRedirect
	if info.FullMethod == v3lockpb.Lock_Lock_FullMethodName || info.FullMethod == v3electionpb.Election_Campaign_FullMethodName {
		err = s.runLong(ctx, c, func(ctx context.Context) (err error) {
			response, err = handle(ctx, request)
			return err
		})
		return response, err
	}
	// A longer deadline does not extend the timeout: the client should try another member while it still has time.
	limited, cancel := context.WithTimeoutCause(ctx, requestTimeout, errDefaultTimeout)
	defer cancel()
	if response, err = handle(limited, request); err != nil {
		if err == rpctypes.ErrGRPCNoLeader && followsRedirects(ctx) { // nothing was applied; see errorOf
			err = errRedirect
		}
		return nil, err
	}
	if _, ok := ctx.Deadline(); !ok {
		ctx = limited
	}
	response, err = c.reserveResponse(ctx, response)
	if _, large := response.(charged); large {
		sendUncompressed(ctx)
	}
	return response, err
}

func (s *Server) interceptStream(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) (err error) {
	defer s.metrics.streamEnded(info.FullMethod, &err)
	defer s.recoverPanic(info.FullMethod, &err)
	ctx, c, err := s.enter(stream.Context())
	if err != nil {
		return err
	}
	defer c.leave()
	if c.writer != nil {
		c.writer.streaming.Store(true)
	}
	if strings.HasPrefix(info.FullMethod, "/grpc.reflection.") { // require a token, because an open stream costs memory
		if _, err := s.caller(ctx); err != nil {
			return err
		}
	}
	if info.FullMethod == pb.Lease_LeaseKeepAlive_FullMethodName {
		c.redirect = errRedirectRenewal
	}
	sendUncompressed(ctx)
	return s.runLong(ctx, c, func(ctx context.Context) error { return handle(service, serverStream{stream, ctx, c}) })
}

// recoverPanic, when deferred, turns a panic into an error for the call.
func (s *Server) recoverPanic(method string, err *error) {
	if cause := recover(); cause != nil {
		s.cfg.Logger.Error("panic in etcd API handler", "method", method, "panic", cause, "stack", string(debug.Stack()))
		*err = status.Error(codes.Internal, "internal error: see the member's log")
	}
}

// serverStream replaces the context of a stream, and accounts for its messages.
type serverStream struct {
	grpc.ServerStream
	ctx  context.Context
	call *call
}

func (s serverStream) Context() context.Context { return s.ctx }

func (s serverStream) SendMsg(m any) error {
	m, err := s.call.reserveResponse(s.ctx, m)
	if err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

func (s serverStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return messageReceived(s.ctx, m)
}

type receiveHookKey struct{}

// withReceiveHook arranges for hook to be called for each request message that reaches the handler.
// The transports use it to enforce their limits. An error fails the call.
func withReceiveHook(ctx context.Context, hook func(proto.Message) error) context.Context {
	return context.WithValue(ctx, receiveHookKey{}, hook)
}

func messageReceived(ctx context.Context, m any) error {
	if hook, ok := ctx.Value(receiveHookKey{}).(func(proto.Message) error); ok {
		message, _ := m.(proto.Message)
		return hook(message)
	}
	return nil
}
