package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"time"

	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"trivet/internal/h2"
	"trivet/internal/lazydeadline"
)

// Answers is what the grpc.ServerStream of this package can do besides: it can hold back what is sent.
type Answers interface {
	// Queue is SendMsg, and the message may wait for Flush or for the next one.
	Queue(m any) error
	// QueueEncoded is Queue for a message that is encoded already. It leaves the bytes as they are, and keeps neither them nor parts.
	QueueEncoded(parts [][]byte) error
	// Flush sends what waits.
	Flush()
	// SetBulk says whether the next messages come in bursts that the client should take whole; see h2.Stream.SetBulk.
	SetBulk(bulk bool)
}

var _ Answers = (*stream)(nil)

// stream is a call. It is the grpc.ServerStream of a method with streams.
type stream struct {
	h2.Stream
	conn   *conn
	method *method
	ctx    context.Context
	cancel func()

	// The rest is guarded by the connection's lock.
	// in has what was received and not read yet.
	in []byte
	// held is how many bytes count as held: those of in, and of the caller's metadata.
	held int
	// wake has an element for who waits for in to grow, or for the end; nil in a unary call.
	wake chan struct{}
	// since is when the first message in in began to arrive, until when the time of a unary call is over.
	since, until time.Time
	// limited says that the caller has set that time.
	limited bool
	// begun says that the header fields were sent.
	begun           bool
	header, trailer metadata.MD
}

// open gives the call its context. A method with streams begins at once. The connection's lock must be held.
func (s *stream) open(h *header) {
	c := s.conn
	s.since = time.Now()
	parent, until := c.ctx, c.srv.options.Time
	if h.timeout > 0 {
		parent, until = c.timed, h.timeout
	}
	if h.metadata != nil {
		parent = metadata.NewIncomingContext(parent, h.metadata)
	}
	if s.method.unary != nil {
		if h.timeout == 0 && c.srv.options.Waits[s.method.path] {
			until = forever
		}
		s.until, s.limited = s.since.Add(until), h.timeout > 0
		ctx := lazydeadline.New(parent, s.until)
		s.ctx, s.cancel = ctx, ctx.End
		return
	}
	if h.timeout > 0 {
		s.ctx, s.cancel = context.WithTimeout(parent, until)
	} else {
		s.ctx, s.cancel = context.WithCancel(parent)
	}
	s.wake = make(chan struct{}, 1)
	s.Start()
}

// arrived wakes who waits for what the caller sends. The connection's lock must be held.
func (s *stream) arrived() {
	select {
	case s.wake <- struct{}{}:
	default: // it is awake, or a unary call
	}
}

// forever is longer than a process lives.
const forever = 100 * 365 * 24 * time.Hour

var errManyRequests = status.Error(codes.ResourceExhausted, "too many requests are being received: try again")

// Receive implements h2.Receiver.
func (s *stream) Receive(data []byte) {
	c := s.conn
	if len(s.in) == 0 && s.method.stream != nil {
		s.since = time.Now()
		c.lookLater(s.Conn())
	}
	s.in = append(s.in, data...)
	s.held += len(data)
	if c.srv.held.Add(int64(len(data))) > c.srv.options.MaxHeld {
		s.finish(errManyRequests)
	} else if n := s.size(); n > c.srv.options.MaxMessage+prefixBytes {
		s.finish(status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", n-prefixBytes, c.srv.options.MaxMessage))
	}
	s.arrived()
}

// ReceiveEnd implements h2.Receiver. A unary call begins now.
func (s *stream) ReceiveEnd() {
	s.arrived()
	if s.method.unary != nil {
		s.Start()
	}
}

// Closed implements h2.Receiver.
func (s *stream) Closed() {
	if s.cancel != nil {
		s.cancel()
	}
	s.conn.srv.held.Add(-int64(s.held))
	s.held = 0
	s.arrived()
}

const prefixBytes = 5

// size returns how many bytes the first message in s.in has with its prefix, as far as that is known.
func (s *stream) size() int {
	if len(s.in) < prefixBytes {
		return prefixBytes
	}
	return prefixBytes + int(binary.BigEndian.Uint32(s.in[1:]))
}

// unframed returns the content of a whole message.
func unframed(m []byte) ([]byte, error) {
	if m[0] != 0 {
		return nil, status.Error(codes.Unimplemented, "compressed messages are not taken: send them as they are")
	}
	return m[prefixBytes:], nil
}

// Serve implements h2.Receiver.
func (s *stream) Serve() {
	if s.method.unary != nil {
		s.call()
		return
	}
	o := &s.conn.srv.options
	err := s.guard(func() error {
		d := s.method.stream
		if o.Stream == nil {
			return d.Handler(s.method.server, s)
		}
		return o.Stream(s.method.server, s, &grpc.StreamServerInfo{FullMethod: s.method.path, IsClientStream: d.ClientStreams, IsServerStream: d.ServerStreams}, d.Handler)
	})
	s.Conn().Lock()
	defer s.Conn().Unlock()
	s.finish(err)
}

// guard turns a panic into an error of the call.
func (s *stream) guard(f func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			s.conn.srv.options.Logger.Error("a call panicked", "method", s.method.path, "panic", cause)
			err = status.Error(codes.Internal, "the log of the node says why")
		}
	}()
	return f()
}

// finish sends the end of a call. The connection's lock must be held.
func (s *stream) finish(err error) {
	var room [4]hpack.HeaderField
	fields := room[:0]
	if !s.begun { // a call that fails has one block of fields
		fields, s.begun = appendHeader(fields, s.header), true
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		err = status.FromContextError(err).Err()
	}
	s.Headers(appendTrailer(fields, err, s.trailer), true)
}

// beginAnswer sends the header fields, if they were not sent yet. The connection's lock must be held.
func (s *stream) beginAnswer() {
	if !s.begun {
		s.begun = true
		var room [2]hpack.HeaderField
		s.Headers(appendHeader(room[:0], s.header), false)
	}
}

// send sends a message that is in parts, and returns false if the stream has ended. The connection's lock must be held, and is not
// while the caller takes no more.
func (s *stream) send(parts [][]byte) bool {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	var prefix [prefixBytes]byte
	binary.BigEndian.PutUint32(prefix[1:], uint32(size))
	s.beginAnswer()
	return s.Data(prefix[:], parts, false, time.Time{})
}

func (s *stream) Context() context.Context { return s.ctx }

func (s *stream) SetHeader(md metadata.MD) error {
	s.Conn().Lock()
	defer s.Conn().Unlock()
	if s.begun {
		return status.Error(codes.Internal, "the header was sent already")
	}
	s.header = metadata.Join(s.header, md)
	return nil
}

func (s *stream) SendHeader(md metadata.MD) error {
	if err := s.SetHeader(md); err != nil {
		return err
	}
	s.Conn().Lock()
	defer s.Conn().Unlock()
	s.beginAnswer()
	s.Conn().Flush()
	return nil
}

func (s *stream) SetTrailer(md metadata.MD) {
	s.Conn().Lock()
	defer s.Conn().Unlock()
	s.trailer = metadata.Join(s.trailer, md)
}

// errEnded is the error of a stream that has ended, if its context does not say why.
var errEnded = status.Error(codes.Canceled, "the stream has ended")

// SendMsg implements grpc.ServerStream. It waits while the caller takes no more.
func (s *stream) SendMsg(m any) error {
	if err := s.Queue(m); err != nil {
		return err
	}
	s.Flush()
	return nil
}

// Queue is SendMsg, and the message may wait for Flush or for the next one.
func (s *stream) Queue(m any) error {
	encoded, err := s.conn.srv.options.Codec.Marshal(m)
	if err != nil {
		return status.Errorf(codes.Internal, "grpc: error while marshaling: %v", err)
	}
	defer encoded.Free()
	parts := make([][]byte, len(encoded))
	for i, part := range encoded {
		parts[i] = part.ReadOnlyData()
	}
	return s.QueueEncoded(parts)
}

// QueueEncoded is Queue for a message that is encoded already, in parts. Once it returns, the bytes and parts are the caller's
// again.
func (s *stream) QueueEncoded(parts [][]byte) error {
	s.Conn().Lock()
	defer s.Conn().Unlock()
	if !s.send(parts) {
		return errEnded
	}
	return nil
}

// Flush sends what waits on the connection. If several goroutines queue and then flush, one of them sends it for all.
func (s *stream) Flush() {
	s.Conn().Lock()
	defer s.Conn().Unlock()
	s.Conn().Flush()
}

// RecvMsg implements grpc.ServerStream.
func (s *stream) RecvMsg(m any) error {
	c := s.conn
	s.Conn().Lock()
	for s.size() > len(s.in) && !s.ReceivedAll() && !s.Ended() {
		s.Conn().Unlock()
		<-s.wake
		s.Conn().Lock()
	}
	n := s.size()
	if n > len(s.in) || s.Ended() {
		defer s.Conn().Unlock()
		switch {
		case s.Ended():
			s.arrived() // for the next one who asks
			return errEnded
		case len(s.in) > 0:
			return status.Error(codes.Internal, "the last message is not complete")
		}
		return io.EOF
	}
	whole := s.in[:n]
	if s.in = s.in[n:]; len(s.in) == 0 {
		s.in = nil // an idle stream keeps no memory
	}
	s.since = time.Now()
	s.held -= n
	c.srv.held.Add(-int64(n))
	s.Consumed(n)
	s.Conn().Unlock()
	data, err := unframed(whole)
	if err != nil {
		return err
	}
	if err := c.srv.options.Codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, m); err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return nil
}
