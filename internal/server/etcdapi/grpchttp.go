package etcdapi

import (
	"context"
	"encoding/binary"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

func isGRPC(r *http.Request) bool {
	return r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc")
}

// serveGRPC serves a gRPC call that arrived through net/http, and adds the limits that grpc.Server.ServeHTTP
// lacks.
func (s *Server) serveGRPC(c *call, r *http.Request) {
	method := s.methods[r.URL.Path]
	// All client streams require credentials. Reject a call without any here, before grpc-go allocates buffers
	// and goroutines for it.
	if method.IsClientStream && s.cfg.RequireToken && headerToken(r) == "" && len(identitiesOf(r.Context())) == 0 {
		err := rpctypes.ErrGRPCUserEmpty
		s.metrics.streamEnded(r.URL.Path, &err)
		c.reject(err)
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	body := &grpcBody{
		source: r.Body, streaming: method.IsClientStream, memory: &c.request,
		done: ctx.Done(), cancel: cancel, pending: make(chan int64, 2),
	}
	body.timeout = time.AfterFunc(math.MaxInt64, func() {
		// Extend the timeout while a response is being written: net/http queues a stream's window updates
		// behind its data, so a client that reads slowly may be unable to finish sending its message.
		if body.streaming && c.writer.writing.Load() {
			body.timeout.Reset(receiveTimeout)
		} else {
			body.source.Close()
		}
	})
	body.timeout.Reset(receiveTimeout) // start the timer only after body.timeout is set, because the callback reads it
	defer body.timeout.Stop()
	r = r.WithContext(withReceiveHook(ctx, body.consumed))
	r.Body = body
	s.grpc.ServeHTTP(c.writer, r)
}

func headerBytes(h http.Header) (n int64) {
	for name, values := range h {
		for _, value := range values {
			n += int64(len(name) + len(value))
		}
	}
	return n
}

// grpcBody is a request body that enforces receiveTimeout and MaxHeldBytes.
type grpcBody struct {
	source    io.ReadCloser
	streaming bool // the client may send any number of messages
	memory    *reservation
	// timeout closes source if a message does not arrive within receiveTimeout. It is stopped between the
	// messages of a stream.
	timeout *time.Timer
	done    <-chan struct{}
	cancel  context.CancelFunc
	// pending holds the sizes of the messages that the handler has not consumed.
	pending chan int64
	// remaining is the number of unread bytes of the current message. Only Read uses it.
	remaining int64
}

// prefixBytes is the size of a message's prefix: a compression flag and a 32-bit length.
const prefixBytes = 5

// Read fills p, or reads to the end of a message. grpc-go retains a whole buffer for each read, so
// short reads would multiply the memory that a message takes.
func (b *grpcBody) Read(p []byte) (n int, err error) {
	if b.remaining == 0 {
		if err := b.startMessage(p); err != nil {
			return 0, err
		}
		n = prefixBytes
	}
	size := min(int64(len(p)-n), b.remaining)
	if !b.memory.grow(size) {
		// grpc-go translates this to ResourceExhausted.
		return 0, http2.StreamError{Code: http2.ErrCodeEnhanceYourCalm, Cause: errBuffersFull}
	}
	read, err := io.ReadFull(b.source, p[n:][:size])
	b.remaining -= int64(read)
	return n + read, err
}

// startMessage reads the next prefix into p, and waits until the handler has room for the message.
func (b *grpcBody) startMessage(p []byte) error {
	if len(p) < prefixBytes {
		return io.ErrShortBuffer
	}
	if b.streaming {
		b.timeout.Stop()
		defer b.timeout.Reset(receiveTimeout)
	}
	if _, err := io.ReadFull(b.source, p[:prefixBytes]); err != nil {
		return err
	}
	b.remaining = int64(binary.BigEndian.Uint32(p[1:]))
	select {
	case b.pending <- b.remaining:
		return nil
	case <-b.done:
		return io.ErrUnexpectedEOF
	}
}

// consumed is the receive hook (withReceiveHook). It releases the memory of a stream's message. The message of
// a unary call stays reserved until the call returns, at its decompressed size.
func (b *grpcBody) consumed(m proto.Message) error {
	received := <-b.pending
	if b.streaming {
		b.memory.shrink(received)
	} else if extra := int64(proto.Size(m)) - received; extra > 0 && !b.memory.grow(extra) {
		return status.Error(codes.ResourceExhausted, errBuffersFull.Error())
	}
	return nil
}

// Close interrupts Read. grpc-go calls it after the response.
func (b *grpcBody) Close() error {
	defer b.cancel()
	return b.source.Close()
}
