package etcdapi

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"trivet/internal/access"
	"trivet/store"
)

// A large response counts against MaxResponseBytes from before it is encoded until the transport has sent
// or dropped it. A call waits for that memory, so that a burst of large reads is served in turn.

const (
	// freeResponseBytes is the size up to which a response reserves no memory. Only MaxCalls limits the total
	// of such responses.
	freeResponseBytes = 32 << 10
	// kvBytes is the approximate size of a mvccpb.KeyValue without its key and value.
	kvBytes = 160
	// jsonFactor multiplies the reservation for a JSON response, to allow for base64 and for the growth of the
	// encoder's buffer.
	jsonFactor = 3
)

// errResponseMemory has the same code as etcd's timeout, because a write may already have been applied.
var errResponseMemory = status.Error(codes.Unavailable, "etcdserver: timed out waiting for memory for the response: read open streams, and paginate large ranges")

// charge is reserved response memory. The handler and each unsent message hold a reference.
type charge struct {
	reservation
	refs atomic.Int32
	// detach cancels the automatic release of the memory when call.transport is done.
	detach func() bool
	// stalled fires if the client has not read the response within writeTimeout.
	stalled *time.Timer
}

func (h *charge) unref() {
	if h.refs.Add(-1) == 0 {
		h.detach()
		h.stalled.Stop()
		h.close()
	}
}

// cost returns the bytes to reserve for a response of the given size. It is capped below the budget's limit, so
// that even larger responses are served, one at a time.
func (c *call) cost(size int) int64 {
	if c == nil || size <= freeResponseBytes {
		return 0
	}
	n := int64(size)
	if c.json {
		n *= jsonFactor
	}
	return min(n, c.srv.responses.Limit()*3/4)
}

// hold records bytes, already taken from the budget for name, as the reservation for the call's next response.
func (c *call) hold(name string, bytes int64) {
	h := &charge{budget: c.srv.responses, name: name, units: bytes}
	h.refs.Store(1)
	h.detach = context.AfterFunc(c.transport, h.close) // grpc-go does not free the buffers of a closed connection
	h.stalled = c.evictIfStalled(h)
	c.response = h
}

// evictIfStalled closes the connection if the response that holds h stays unread for a whole writeTimeout
// during which a call gave up waiting for memory. A stream could otherwise hold the memory forever. Clients
// resume their watches on a new connection.
func (c *call) evictIfStalled(h *charge) *time.Timer {
	starved := c.srv.starved.Load()
	return time.AfterFunc(writeTimeout, func() {
		switch {
		case h.held() == 0 || c.conn == nil:
		case c.srv.starved.Load() != starved:
			c.srv.cfg.Logger.Warn("closing an etcd connection whose unread responses delay other calls", "remote", c.conn.RemoteAddr().String())
			c.conn.Close()
		default:
			c.evictIfStalled(h)
		}
	})
}

// tryReserve reserves memory for the call's next response of size bytes, without waiting, and reports whether
// it succeeded.
func (c *call) tryReserve(size int) bool {
	cost := c.cost(size)
	if cost == 0 {
		return true
	}
	if c.response == nil {
		c.hold(access.NameOf(c.caller.Load()), 0)
	}
	missing := cost - c.response.held()
	return missing <= 0 || c.response.grow(missing)
}

// reserve is like tryReserve, but waits. It holds nothing meanwhile, so waiting calls cannot deadlock.
func (c *call) reserve(ctx context.Context, size int) error {
	if c.tryReserve(size) {
		return nil
	}
	c.dropResponse()
	ctx, cancel := context.WithTimeout(ctx, responseMemoryTimeout)
	defer cancel()
	name, cost := access.NameOf(c.caller.Load()), c.cost(size)
	if c.transport.Err() != nil || !c.srv.responses.Wait(ctx, name, cost) {
		c.srv.starved.Add(1)
		return errResponseMemory
	}
	c.hold(name, cost)
	return nil
}

// dropResponse gives up the handler's reference to the reserved memory.
func (c *call) dropResponse() {
	if c != nil && c.response != nil {
		c.response.unref()
		c.response = nil
	}
}

// responseSize returns the bytes to reserve before building a result that takes resultMemory bytes. It covers
// the result, its copy in etcd's messages, and an estimate of their encoding. If the estimate is too low, the
// call waits again while holding its result, which in that case has only a few items.
func responseSize(resultMemory int64) int {
	if resultMemory <= freeResponseBytes {
		return 0
	}
	return int(2*resultMemory + min(16*resultMemory, store.MaxResultBytes))
}

// needMemory is the error of a read that discarded its result for lack of memory. The read can be retried after
// reserving this many bytes.
type needMemory int

func (n needMemory) Error() string { return fmt.Sprintf("the response needs %d bytes", int(n)) }

// reserveOrRetry reserves response memory without waiting. If there is none, it returns needMemory, which makes
// Server.read wait for the memory and retry.
func reserveOrRetry(ctx context.Context, size int) error {
	if !callOf(ctx).tryReserve(size) {
		return needMemory(size)
	}
	return nil
}

// charged is a response together with a reference to the memory reserved for it.
type charged struct {
	message any
	charge  *charge
}

// reserveResponse reserves memory for a response, and returns the value to hand to the transport: the response,
// wrapped in charged if it holds a reservation. Watches reserve and release the memory of pre-encoded responses
// themselves, because several responses share the same events.
func (c *call) reserveResponse(ctx context.Context, response any) (any, error) {
	if m, ok := response.(proto.Message); ok {
		defer c.dropResponse()
		if err := c.reserve(ctx, proto.Size(m)); err != nil {
			return nil, err
		}
	}
	if c.response == nil {
		return response, nil
	}
	c.response.refs.Add(1)
	return charged{response, c.response}, nil
}

// sendUncompressed prevents grpc-go from queuing a compressed copy of a response, which could not be tracked.
func sendUncompressed(ctx context.Context) {
	_ = grpc.SetSendCompressor(ctx, encoding.Identity) // fails for the JSON gateway, which never compresses
}

// marshal encodes the response. Its last byte gets a separate pooled buffer, because returning a buffer to its
// pool is the only signal from grpc-go that a message has been sent.
func (r charged) marshal() (mem.BufferSlice, error) {
	encoded, ok := r.message.(encodedWatch)
	if !ok {
		b, err := proto.Marshal(r.message.(proto.Message))
		if err != nil || len(b) == 0 {
			r.charge.unref()
			return nil, err
		}
		encoded = encodedWatch{b}
	}
	buffers, last := encoded.buffers(), encoded[len(encoded)-1]
	buffers[len(buffers)-1] = mem.SliceBuffer(last[:len(last)-1])
	end := append(make([]byte, 0, 2<<10), last[len(last)-1]) // grpc-go does not return buffers of 1 KiB or less to the pool
	h := r.charge
	release := sync.OnceFunc(func() {
		if h.held() > 0 { // otherwise it was already released when the transport ended
			h.unref()
		}
	})
	// Also release the memory on garbage collection: grpc-go drops a message without freeing it if the stream
	// is reset just as the message is queued.
	runtime.AddCleanup(&end, func(release func()) { release() }, release)
	return append(buffers, mem.NewBuffer(&end, releasingPool{release: release})), nil
}

type releasingPool struct {
	mem.NopBufferPool
	release func()
}

func (p releasingPool) Put(*[]byte) { p.release() }
