package etcdapi

import (
	"bytes"
	"cmp"
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// localConn connects the JSON gateway to the services by function calls. Handlers get the context of the HTTP
// request, and with it the client's certificate and budgets. The gateway has no identity of its own.
type localConn struct {
	srv *Server
	// unary and streams hold the handlers by full method name.
	unary   map[string]func(ctx context.Context, decode func(any) error) (any, error)
	streams map[string]func(grpc.ServerStream) error
}

func (s *Server) newLocalConn() *localConn {
	l := &localConn{s, map[string]func(context.Context, func(any) error) (any, error){}, map[string]func(grpc.ServerStream) error{}}
	s.registerServices(l)
	return l
}

func (l *localConn) RegisterService(desc *grpc.ServiceDesc, service any) {
	for _, m := range desc.Methods {
		l.unary["/"+desc.ServiceName+"/"+m.MethodName] = func(ctx context.Context, decode func(any) error) (any, error) {
			return m.Handler(service, ctx, decode, l.srv.interceptUnary)
		}
	}
	for _, m := range desc.Streams {
		info := &grpc.StreamServerInfo{FullMethod: "/" + desc.ServiceName + "/" + m.StreamName}
		l.streams[info.FullMethod] = func(stream grpc.ServerStream) error {
			return l.srv.interceptStream(service, stream, info, m.Handler)
		}
	}
}

func (l *localConn) Invoke(ctx context.Context, method string, request, reply any, _ ...grpc.CallOption) error {
	response, err := l.unary[method](incoming(ctx), func(m any) error { return assign(m, request) })
	if err != nil {
		return err
	}
	return assign(reply, response) // the response's memory stays reserved until the HTTP request ends
}

func (l *localConn) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	p := &localPipe{ctx: incoming(ctx), requests: make(chan any, 1), responses: make(chan any)}
	go func() { // ends with the HTTP request
		p.err = l.streams[method](localServerStream{p})
		close(p.responses)
	}()
	return &localClientStream{localPipe: p}, nil
}

// incoming converts the gateway's outgoing gRPC metadata to the incoming metadata that handlers read.
func incoming(ctx context.Context) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx)
	return metadata.NewIncomingContext(ctx, md)
}

// assign makes the empty message dst a shallow copy of src.
func assign(dst, src any) error {
	switch src := src.(type) {
	case charged:
		return assign(dst, src.message)
	case encodedWatch:
		return proto.Unmarshal(bytes.Join(src, nil), dst.(proto.Message))
	}
	src.(proto.Message).ProtoReflect().Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		dst.(proto.Message).ProtoReflect().Set(field, value)
		return true
	})
	return nil
}

// localPipe carries the messages of one stream. No service sends metadata.
type localPipe struct {
	ctx                 context.Context
	requests, responses chan any
	err                 error // the handler's result; set before responses is closed
}

func (p *localPipe) Context() context.Context { return p.ctx }

func (p *localPipe) send(to chan<- any, m any) error {
	select {
	case to <- m:
		return nil
	case <-p.ctx.Done():
		return contextError(p.ctx)
	}
}

type localServerStream struct{ *localPipe }

func (localServerStream) SetHeader(metadata.MD) error  { return nil }
func (localServerStream) SendHeader(metadata.MD) error { return nil }
func (localServerStream) SetTrailer(metadata.MD)       {}
func (s localServerStream) SendMsg(m any) error        { return s.send(s.responses, m) }

func (s localServerStream) RecvMsg(m any) error {
	select {
	case request, open := <-s.requests:
		if !open {
			return io.EOF
		}
		return assign(m, request)
	case <-s.ctx.Done():
		return contextError(s.ctx)
	}
}

type localClientStream struct {
	*localPipe
	// last is the response that the gateway is writing.
	last any
}

func (*localClientStream) Header() (metadata.MD, error) { return nil, nil }
func (*localClientStream) Trailer() metadata.MD         { return nil }
func (s *localClientStream) SendMsg(m any) error        { return s.send(s.requests, m) }

func (s *localClientStream) CloseSend() error {
	close(s.requests)
	return nil
}

func (s *localClientStream) RecvMsg(m any) error {
	if written, ok := s.last.(charged); ok {
		written.charge.unref()
	}
	s.last = nil // drop the old response before blocking, so that an idle stream does not retain it
	if s.last = <-s.responses; s.last == nil {
		return cmp.Or(s.err, io.EOF)
	}
	return assign(m, s.last)
}
