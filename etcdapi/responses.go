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
	// freeResponseBytes is the size up to which responses are limited only by the number of calls.
	freeResponseBytes = 32 << 10
	// kvBytes is the approximate size of a mvccpb.KeyValue without its key and value.
	kvBytes = 160
	// jsonFactor allows for base64 and for the growth of the JSON encoder's buffer.
	jsonFactor = 3
)

// errResponseMemory has the code of a timeout, because a write may have been applied.
var errResponseMemory = status.Error(codes.Unavailable, "etcdserver: timed out waiting for memory for the response: read open streams, and paginate large ranges")

// charge is reserved response memory. The handler and each unsent message hold a reference.
type charge struct {
	reservation
	refs atomic.Int32
	// detach cancels the release at the end of the transport.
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

// cost returns the budget that a response needs. One that exceeds the budget is still served, one at a time.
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

// hold makes bytes that were taken from the budget pay for the next response.
func (c *call) hold(name string, bytes int64) {
	h := &charge{reservation: reservation{budget: c.srv.responses, name: name, units: bytes}}
	h.refs.Store(1)
	h.detach = context.AfterFunc(c.transport, h.close) // grpc-go does not free the buffers of a closed connection
	h.stalled = c.evictIfStalled(h)
	c.response = h
}

// evictIfStalled closes the connection if h stays unread for a whole writeTimeout in which another call
// timed out waiting for memory. A stream may otherwise stay unread forever. Clients resume their watches.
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

// tryReserve reserves memory for a next response of this size, and reports whether it was available.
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

// responseSize returns what to reserve before a result that takes so much memory is built: the result, its
// copy in etcd's messages, and a guess at their encoding. If the guess is too low, the call waits again
// with its result in memory, but that has few items then.
func responseSize(resultMemory int64) int {
	if resultMemory <= freeResponseBytes {
		return 0
	}
	return int(2*resultMemory + min(16*resultMemory, store.MaxResultBytes))
}

// needMemory is the error of a read that discarded its result, and can be repeated with this many bytes.
type needMemory int

func (n needMemory) Error() string { return fmt.Sprintf("the response needs %d bytes", int(n)) }

// reserveOrRetry reserves memory within Server.read.
func reserveOrRetry(ctx context.Context, size int) error {
	if !callOf(ctx).tryReserve(size) {
		return needMemory(size)
	}
	return nil
}

// charged is a response with a reference to its memory.
type charged struct {
	message any
	charge  *charge
}

// pay returns what to hand to the transport for a response. Watches reserve and drop memory themselves,
// because several responses share the same events.
func (c *call) pay(ctx context.Context, response any) (any, error) {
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

// marshal encodes the response. Its last byte gets a buffer of its own, whose return to the pool is the only
// sign from grpc-go that a message has been sent.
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
	end := append(make([]byte, 0, 2<<10), last[len(last)-1]) // grpc-go does not pool 1 KiB or less
	h := r.charge
	release := sync.OnceFunc(func() {
		if h.held() > 0 { // otherwise the end of the transport has released it
			h.unref()
		}
	})
	// grpc-go drops a message without freeing it if the stream is reset just as the message is queued.
	runtime.AddCleanup(&end, func(release func()) { release() }, release)
	return append(buffers, mem.NewBuffer(&end, releasingPool{release: release})), nil
}

type releasingPool struct {
	mem.NopBufferPool
	release func()
}

func (p releasingPool) Put(*[]byte) { p.release() }
