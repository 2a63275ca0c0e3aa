package rpc

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"

	"trivet/internal/h2"
)

// Options is how a Server serves.
type Options struct {
	// Codec encodes and decodes messages.
	Codec encoding.CodecV2
	// Metadata has the fields of a call that its service can read, in lower case.
	Metadata []string
	// MaxMessage is the most bytes of a message that is received.
	MaxMessage int
	// MaxHeld is how many bytes of messages may be held at one time that have not arrived completely, of all callers.
	MaxHeld int64
	// Time is how long a call may take whose caller has set no deadline; streams are not limited, and neither are the methods with the paths in
	// Waits.
	Time  time.Duration
	Waits map[string]bool
	// Unary and Stream are called around each call.
	Unary  grpc.UnaryServerInterceptor
	Stream grpc.StreamServerInterceptor
	Logger *slog.Logger
}

// Server is a grpc.ServiceRegistrar whose services are served by Serve. They must be registered before that.
type Server struct {
	options  Options
	metadata map[string]bool
	methods  map[string]*method // by path
	info     map[string]grpc.ServiceInfo
	held     atomic.Int64
	conns    *h2.Server
}

// method is one of a service.
type method struct {
	path   string
	server any
	unary  *grpc.MethodDesc
	stream *grpc.StreamDesc // of a method that is not unary
}

// New returns a server without services.
func New(o Options) *Server {
	s := &Server{
		options: o, metadata: map[string]bool{}, methods: map[string]*method{}, info: map[string]grpc.ServiceInfo{}, conns: h2.NewServer(limits(o)),
	}
	for _, name := range o.Metadata {
		s.metadata[name] = true
	}
	return s
}

// RegisterService implements grpc.ServiceRegistrar.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, server any) {
	info := grpc.ServiceInfo{Metadata: desc.Metadata}
	add := func(m *method, name string, client, server bool) {
		m.path = "/" + desc.ServiceName + "/" + name
		s.methods[m.path] = m
		info.Methods = append(info.Methods, grpc.MethodInfo{Name: name, IsClientStream: client, IsServerStream: server})
	}
	for i := range desc.Methods {
		add(&method{server: server, unary: &desc.Methods[i]}, desc.Methods[i].MethodName, false, false)
	}
	for i := range desc.Streams {
		d := &desc.Streams[i]
		add(&method{server: server, stream: d}, d.StreamName, d.ClientStreams, d.ServerStreams)
	}
	s.info[desc.ServiceName] = info
}

// unknown says, as grpc-go does, what is not known of a path.
func (s *Server) unknown(path string) error {
	service, name, ok := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch _, known := s.info[service]; {
	case !ok:
		return status.Errorf(codes.Unimplemented, "malformed method name: %q", path)
	case !known:
		return status.Errorf(codes.Unimplemented, "unknown service %v", service)
	}
	return status.Errorf(codes.Unimplemented, "unknown method %v for service %v", name, service)
}

// GetServiceInfo returns the registered services by name, for gRPC's reflection.
func (s *Server) GetServiceInfo() map[string]grpc.ServiceInfo { return s.info }

// Serve serves the connections of the listener until that fails, and returns why it did. Shutdown does not close the listener.
func (s *Server) Serve(l net.Listener) error {
	for {
		nc, err := l.Accept()
		if err != nil {
			return err
		}
		s.take(nc)
	}
}

// Shutdown takes no more calls, and returns when those under way have ended. What is left when ctx ends is cut off, and the
// error is ctx's.
func (s *Server) Shutdown(ctx context.Context) error { return s.conns.Shutdown(ctx) }
