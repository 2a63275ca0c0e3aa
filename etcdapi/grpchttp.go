package etcdapi

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// routeGRPC serves gRPC requests that arrive through net/http, and passes all others to next.
func (s *Server) routeGRPC(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			s.serveGRPC(w, r)
		} else {
			next.ServeHTTP(w, r)
		}
	})
}

// serveGRPC adds the limits that grpc.Server.ServeHTTP lacks.
func (s *Server) serveGRPC(w http.ResponseWriter, r *http.Request) {
	if s.cfg.RequireToken && !s.hasKnownToken(r) {
		if !s.anonymous.take(1) {
			rejectCall(w)
			return
		}
		defer s.anonymous.release(1)
	}
	method := s.methods[r.URL.Path]
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	body := &grpcBody{
		source: r.Body, streaming: method.IsClientStream, memory: reservation{quota: &s.buffered},
		done: ctx.Done(), cancel: cancel, pending: make(chan int64, 2),
	}
	defer body.memory.close()
	out := &grpcWriter{ResponseWriter: w, control: http.NewResponseController(w), unary: !method.IsServerStream}
	body.timeout = time.AfterFunc(math.MaxInt64, func() {
		// net/http queues a stream's window updates behind its data, so a client that is slow to read
		// may be unable to finish its message.
		if body.streaming && out.writing.Load() {
			body.timeout.Reset(receiveTimeout)
		} else {
			body.source.Close()
		}
	})
	body.timeout.Reset(receiveTimeout) // only now, because the callback reads the field
	defer body.timeout.Stop()
	if !body.memory.grow(headerBytes(r.Header)) {
		rejectCall(w)
		return
	}
	r = r.WithContext(withReceiveHook(ctx, body.consumed))
	r.Body = body
	s.external.ServeHTTP(out, r)
}

// hasKnownToken reports whether a request has a valid token, without consulting the cluster.
func (s *Server) hasKnownToken(r *http.Request) bool {
	if text := trimBearer(cmp.Or(r.Header.Get("Token"), r.Header.Get("Authorization"))); text != "" {
		token, _ := s.gate.Identify(text, nil)
		return token != nil
	}
	token, _ := s.gate.IdentifyCertificate(identitiesOf(r.Context()), nil)
	return token != nil
}

// rejectCall responds with ResourceExhausted.
func rejectCall(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/grpc")
	w.Header().Set("Grpc-Status", strconv.Itoa(int(codes.ResourceExhausted)))
	w.Header().Set("Grpc-Message", errBuffersFull.Error())
}

func headerBytes(h http.Header) (n int64) {
	for name, values := range h {
		for _, value := range values {
			n += int64(len(name) + len(value))
		}
	}
	return n
}

// grpcBody is a request body that enforces receiveTimeout and maxBufferedBytes. It also restores
// flow control: grpc-go reads a body as fast as it arrives, whether or not the handler keeps up.
type grpcBody struct {
	source    io.ReadCloser
	streaming bool // the client may send any number of messages
	memory    reservation
	// timeout closes source. It is stopped between the messages of a stream.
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

// consumed is the receive hook. The message of a unary call stays reserved until the call returns, at
// its decompressed size.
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
	b.cancel()
	return b.source.Close()
}

// grpcWriter resets a unary call if the client accepts no part of the response for writeTimeout. A
// stream that is not read holds little memory and may stay open.
type grpcWriter struct {
	http.ResponseWriter
	control  *http.ResponseController
	unary    bool
	writing  atomic.Bool // a Write or Flush is in progress
	extended time.Time   // when the deadline was last set
}

func (w *grpcWriter) Write(p []byte) (written int, _ error) {
	w.writing.Store(true)
	defer w.writing.Store(false)
	for part := range slices.Chunk(p, 64<<10) {
		if now := time.Now(); w.unary && now.Sub(w.extended) > time.Second {
			w.extended = now
			_ = w.control.SetWriteDeadline(now.Add(writeTimeout))
		}
		n, err := w.ResponseWriter.Write(part)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

func (w *grpcWriter) Flush() {
	w.writing.Store(true)
	defer w.writing.Store(false)
	_ = w.control.Flush()
}
