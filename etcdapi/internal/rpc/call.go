package rpc

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"trivet/internal/bufpool"
)

var answers bufpool.Buffers

// call serves a unary call.
func (s *stream) call() {
	c := s.conn
	var answer any
	err := s.guard(func() (err error) {
		answer, err = s.method.unary.Handler(s.method.server, s.ctx, s.decode, c.srv.options.Unary)
		return err
	})
	var encoded []byte
	if err == nil {
		reply, ok := answer.(proto.Message)
		if !ok {
			err = status.Errorf(codes.Internal, "grpc: %T is no message", answer)
		} else {
			buffer := answers.Get(proto.Size(reply))
			defer answers.Put(buffer)
			encoded, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(buffer.B[:0], reply)
		}
	}
	s.Conn().Lock()
	defer s.Conn().Unlock()
	if err == nil {
		s.send([][]byte{encoded})
	}
	s.finish(err)
}

// decode decodes the caller's message.
func (s *stream) decode(into any) error {
	if len(s.in) < prefixBytes || s.size() != len(s.in) { // nobody writes to it any more
		return status.Error(codes.Internal, "the call has not exactly one message")
	}
	data, err := unframed(s.in)
	if err != nil {
		return err
	}
	m, ok := into.(proto.Message)
	if !ok {
		return status.Errorf(codes.Internal, "grpc: %T is no message", into)
	}
	if err := proto.Unmarshal(data, m); err != nil {
		return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	return nil
}
