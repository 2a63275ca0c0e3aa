package peer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"trivet/internal/trivetpb"
)

// Peer requests are all messages between members other than Raft's, such as forwarded writes and read
// confirmations. One connection multiplexes any number of them. Each frame (frames.go) is a PeerRequest or a
// PeerReply, matched by ID.

const (
	// sendQueue limits the frames queued for one connection. Senders block when it is full, and are responsible
	// for limiting the bytes.
	sendQueue = 256
	// A connection is closed if, for frameStall, the peer accepts no further writePiece bytes, or sends no more
	// of a partial request. The timeout is generous because Linux wakes a writer only when a third of the
	// socket's buffer is free. A caller that waits for a response times out sooner.
	writePiece, frameStall = 256 << 10, time.Minute
	// noticeEvery is the minimum interval between the empty replies by which a member shows that a long request
	// is still arriving.
	noticeEvery = 50 * time.Millisecond
)

var (
	// ErrNotSent means that a request was definitely not sent.
	ErrNotSent = errors.New("raftnode: the request was not sent")
	// ErrPeerLost means that the connection closed with the request in flight, so its outcome is
	// unknown.
	ErrPeerLost = errors.New("raftnode: the connection to the peer was lost")
)

// frameWriter writes frames in the background, so that senders do not wait for the network. Frames that queue
// up are coalesced into one write.
type frameWriter struct {
	frames chan []byte
	stop   chan struct{} // closed by end
	done   chan struct{} // closed when the goroutine has ended
	once   sync.Once
}

func newFrameWriter(c net.Conn) *frameWriter {
	w := &frameWriter{frames: make(chan []byte, sendQueue), stop: make(chan struct{}), done: make(chan struct{})}
	go w.run(c)
	return w
}

func (w *frameWriter) run(c net.Conn) {
	defer close(w.done)
	b := bufio.NewWriterSize(stallLimited{c}, 64<<10)
	for {
		select {
		case f := <-w.frames:
			for more := true; more; {
				if _, err := b.Write(f); err != nil {
					c.Close() // the reader notices, and ends the stream
					return
				}
				select {
				case f = <-w.frames:
				default:
					more = false
				}
			}
			if b.Flush() != nil {
				c.Close()
				return
			}
		case <-w.stop:
			return
		}
	}
}

// stallLimited fails a write that has stopped making progress.
type stallLimited struct{ net.Conn }

func (c stallLimited) Write(b []byte) (written int, err error) {
	for piece := range slices.Chunk(b, writePiece) {
		c.SetWriteDeadline(time.Now().Add(frameStall))
		n, err := c.Conn.Write(piece)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// send queues a message, and waits for room in the queue until ctx is done. It returns
// false if the message was not queued.
func (w *frameWriter) send(ctx context.Context, m frameMessage) bool {
	f, err := encodeFrame(nil, m)
	if err != nil {
		return false
	}
	select {
	case <-w.done:
		return false
	default:
	}
	select {
	case w.frames <- f:
		return true
	default:
	}
	select {
	case w.frames <- f:
		return true
	case <-ctx.Done():
		return false
	case <-w.done:
		return false
	case <-w.stop:
		return false
	}
}

// canceledCtx is an already canceled context, for sends that must not block.
var canceledCtx = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

func (w *frameWriter) end() {
	w.once.Do(func() { close(w.stop) })
	<-w.done
}

// Handler serves peer requests. Each call has its own goroutine, except for Confirm, Health and
// ReadIndexAtOnce, which must not block.
type Handler interface {
	// ReadIndexAtOnce returns nil if the request needs ReadIndex instead.
	ReadIndexAtOnce(from Caller, r *trivetpb.ReadIndexRequest) *trivetpb.ReadIndexReply
	Forward(ctx context.Context, from string, r *trivetpb.ForwardRequest) *trivetpb.ForwardReply
	ReadIndex(ctx context.Context, r *trivetpb.ReadIndexRequest) *trivetpb.ReadIndexReply
	Confirm(r *trivetpb.ConfirmRequest) *trivetpb.ConfirmReply
	Health() *trivetpb.HealthReply
	Promote(ctx context.Context, from string, r *trivetpb.PromoteRequest) *trivetpb.PromoteReply
	Member(r *trivetpb.MemberRequest) *trivetpb.MemberReply
	Membership(ctx context.Context, from string, r *trivetpb.MembershipRequest) *trivetpb.MembershipReply
	LeaderDead(ctx context.Context, from string, r *trivetpb.LeaderDeadRequest) *trivetpb.LeaderDeadReply
	Hash(ctx context.Context, from string, r *trivetpb.HashRequest) *trivetpb.HashReply
	Certify(from Caller, r *trivetpb.CertifyRequest) *trivetpb.CertifyReply
}

// maxServing limits the concurrent requests of one connection. At the limit, the connection is not read.
const maxServing = 64

// Serve handles requests on a stream until the connection closes.
func Serve(ctx context.Context, s Handler, caller Caller, c net.Conn) {
	from := caller.ID
	ctx, cancel := context.WithCancel(ctx)
	w := newFrameWriter(c)
	var wg sync.WaitGroup
	defer func() {
		c.Close()
		cancel()
		wg.Wait()
		w.end()
	}()
	responding := context.WithoutCancel(ctx) // a stopping member still responds
	slots := make(chan struct{}, maxServing)
	frames := NewFrames(c)
	var noticed time.Time
	var timed bool // a read deadline is set
	frames.onArriving(func() {
		timed = true
		c.SetReadDeadline(time.Now().Add(frameStall))
		if time.Since(noticed) >= noticeEvery {
			noticed = time.Now()
			w.send(canceledCtx, &trivetpb.PeerReply{}) // the caller takes this only as a sign of life, because no request has ID 0
		}
	})
	for {
		req := new(trivetpb.PeerRequest)
		if frames.Read(req) != nil {
			return
		}
		if timed {
			timed = false
			c.SetReadDeadline(time.Time{})
		}
		switch q := req.Request.(type) {
		case *trivetpb.PeerRequest_Confirm:
			w.send(responding, &trivetpb.PeerReply{Id: req.Id, Reply: &trivetpb.PeerReply_Confirm{Confirm: s.Confirm(q.Confirm)}})
			continue
		case *trivetpb.PeerRequest_Health:
			w.send(responding, &trivetpb.PeerReply{Id: req.Id, Reply: &trivetpb.PeerReply_Health{Health: s.Health()}})
			continue
		case *trivetpb.PeerRequest_ReadIndex:
			if reply := s.ReadIndexAtOnce(caller, q.ReadIndex); reply != nil {
				w.send(responding, &trivetpb.PeerReply{Id: req.Id, Reply: &trivetpb.PeerReply_ReadIndex{ReadIndex: reply}})
				continue
			}
		}
		slots <- struct{}{}
		wg.Go(func() {
			reply := &trivetpb.PeerReply{Id: req.Id}
			switch q := req.Request.(type) {
			case *trivetpb.PeerRequest_Forward:
				reply.Reply = &trivetpb.PeerReply_Forward{Forward: s.Forward(ctx, from, q.Forward)}
			case *trivetpb.PeerRequest_ReadIndex:
				reply.Reply = &trivetpb.PeerReply_ReadIndex{ReadIndex: s.ReadIndex(ctx, q.ReadIndex)}
			case *trivetpb.PeerRequest_Promote:
				reply.Reply = &trivetpb.PeerReply_Promote{Promote: s.Promote(ctx, from, q.Promote)}
			case *trivetpb.PeerRequest_Member:
				reply.Reply = &trivetpb.PeerReply_Member{Member: s.Member(q.Member)}
			case *trivetpb.PeerRequest_Membership:
				reply.Reply = &trivetpb.PeerReply_Membership{Membership: s.Membership(ctx, from, q.Membership)}
			case *trivetpb.PeerRequest_LeaderDead:
				reply.Reply = &trivetpb.PeerReply_LeaderDead{LeaderDead: s.LeaderDead(ctx, from, q.LeaderDead)}
			case *trivetpb.PeerRequest_Hash:
				reply.Reply = &trivetpb.PeerReply_Hash{Hash: s.Hash(ctx, from, q.Hash)}
			case *trivetpb.PeerRequest_Certify:
				reply.Reply = &trivetpb.PeerReply_Certify{Certify: s.Certify(caller, q.Certify)}
			}
			if !w.send(responding, reply) {
				c.Close() // the response cannot be sent, so do not leave the caller waiting
			}
			<-slots
		})
	}
}

// Clients holds a client for each peer.
type Clients struct {
	port *Port

	mu      sync.Mutex
	clients map[string]*client
}

func NewClients(port *Port) *Clients {
	return &Clients{port: port, clients: map[string]*client{}}
}

// Call sends a request and waits for the response. Its error wraps ErrNotSent, ErrPeerLost or, if ctx was done
// after the request was queued, the context's error.
func (p *Clients) Call(ctx context.Context, id string, req *trivetpb.PeerRequest) (*trivetpb.PeerReply, error) {
	reply, err := p.client(id).call(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("member %s: %w", id, err)
	}
	return reply, nil
}

// Begin sends a request without blocking. Unless the call is dropped, its outcome is delivered once to the
// channel, which must have capacity. Begin returns false and delivers nothing if it cannot queue the request,
// for example because there is no connection or the send queue is full.
func (p *Clients) Begin(id string, req *trivetpb.PeerRequest, to chan<- Response) (Call, bool) {
	c := p.client(id)
	c.mu.Lock()
	s := c.stream
	c.mu.Unlock()
	if s == nil {
		return Call{}, false
	}
	call, err := s.begin(canceledCtx, req, to)
	return call, err == nil || errors.Is(err, ErrPeerLost)
}

// Connect starts to connect to a member, unless it is connected or a dial has just failed. It does not wait.
func (p *Clients) Connect(id string) { _, _ = p.client(id).open(canceledCtx) }

func (p *Clients) client(id string) *client {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.clients[id]
	if c == nil {
		c = &client{port: p.port, id: id}
		p.clients[id] = c
	}
	return c
}

// client holds one connection to a member, opened on demand.
type client struct {
	port *Port
	id   string

	mu     sync.Mutex
	stream *stream
	dial   *dialing // the dial in progress, or the last one if it failed
}

// dialing is an attempt to connect. It continues even if its callers give up. Otherwise distant members would
// never be connected, because read rounds end once the nearest quorum has responded.
type dialing struct {
	done  chan struct{}
	err   error     // set before done is closed
	retry time.Time // earliest time of the next attempt; set with err
}

const (
	DialTimeout = 2 * time.Second
	// dialPause is the minimum time between a failed dial and the next.
	dialPause = 25 * time.Millisecond
)

// stream is one connection and its requests in flight.
type stream struct {
	id      string // the peer's ID
	conn    net.Conn
	w       *frameWriter
	silence time.Duration // Port.Silence

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]chan<- Response // by request ID; each channel has capacity for the response
	// silentSince is the time of the first request that was begun after the peer last sent anything. It is zero
	// if there is no such request.
	silentSince time.Time
	ended       bool
}

// Response holds a request's reply, which is nil if the connection was lost.
type Response struct {
	From  string
	Reply *trivetpb.PeerReply
}

// Call is a request in flight.
type Call struct {
	s  *stream
	id uint64
}

// begin sends a request, and waits for room in the queue until ctx is done. After an error, the request was
// certainly not sent. With ErrNotSent, nothing is delivered to the channel. With ErrPeerLost, the channel has
// already received a Response that reports the lost connection.
func (s *stream) begin(ctx context.Context, req *trivetpb.PeerRequest, to chan<- Response) (Call, error) {
	s.mu.Lock()
	if s.ended {
		s.mu.Unlock()
		return Call{}, ErrNotSent
	}
	s.lastID++
	call := Call{s, s.lastID}
	s.pending[call.id] = to
	if s.silentSince.IsZero() {
		s.silentSince = time.Now()
	}
	s.mu.Unlock()
	req.Id = call.id
	if s.w.send(ctx, req) {
		return call, nil
	}
	// The request was never queued.
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, waits := s.pending[call.id]; !waits {
		return Call{}, ErrPeerLost
	}
	s.drop(call.id)
	return Call{}, ErrNotSent
}

// Drop abandons the request. It also closes the connection if the peer has been silent for
// Port.Silence, counted across requests because each may have a shorter timeout.
func (c Call) Drop() {
	s := c.s
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(c.id)
}

// drop implements Call.Drop. The caller must hold mu.
func (s *stream) drop(id uint64) {
	delete(s.pending, id)
	if !s.ended && !s.silentSince.IsZero() && time.Since(s.silentSince) >= s.silence {
		s.ended = true
		s.conn.Close() // the reader fails the other requests
	}
}

func (c *client) call(ctx context.Context, req *trivetpb.PeerRequest) (*trivetpb.PeerReply, error) {
	s, err := c.open(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	response := make(chan Response, 1)
	call, err := s.begin(ctx, req, response)
	if err != nil {
		return nil, ErrNotSent
	}
	select {
	case a := <-response:
		if a.Reply == nil {
			return nil, ErrPeerLost
		}
		return a.Reply, nil
	case <-ctx.Done():
		call.Drop()
		return nil, ctx.Err()
	}
}

// open returns the current stream, dialing if necessary.
func (c *client) open(ctx context.Context) (*stream, error) {
	c.mu.Lock()
	if s := c.stream; s != nil {
		c.mu.Unlock()
		return s, nil
	}
	d := c.dial
	if d == nil || (d.err != nil && !time.Now().Before(d.retry)) {
		d = &dialing{done: make(chan struct{})}
		if !c.port.spawn(func() { c.connect(d) }) {
			c.mu.Unlock()
			return nil, net.ErrClosed
		}
		c.dial = d
	}
	c.mu.Unlock()
	select {
	case <-d.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-c.port.Stop:
		return nil, net.ErrClosed
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.stream != nil:
		return c.stream, nil
	case d.err != nil:
		return nil, d.err
	}
	return nil, ErrPeerLost // the new connection is already closed
}

// connect dials once, and then reads responses until the connection closes.
func (c *client) connect(d *dialing) {
	ctx, cancel := context.WithTimeout(context.Background(), DialTimeout)
	conn, err := c.port.Dial(ctx, StreamRequests, c.id)
	cancel()
	if err != nil {
		c.mu.Lock()
		d.err, d.retry = err, time.Now().Add(dialPause)
		c.mu.Unlock()
		close(d.done)
		return
	}
	s := &stream{id: c.id, conn: conn, w: newFrameWriter(conn), silence: c.port.Silence, pending: map[uint64]chan<- Response{}}
	c.set(s, nil)
	close(d.done)
	s.read()
	c.set(nil, nil)
	c.port.Release(conn)
	s.w.end()
}

func (c *client) set(s *stream, d *dialing) {
	c.mu.Lock()
	c.stream, c.dial = s, d
	c.mu.Unlock()
}

// read delivers responses until the connection closes, and then fails the pending requests.
func (s *stream) read() {
	frames := NewFrames(s.conn)
	frames.onArriving(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.silentSince = time.Time{}
	})
	for {
		reply := new(trivetpb.PeerReply)
		if frames.Read(reply) != nil {
			break
		}
		s.mu.Lock()
		response := s.pending[reply.Id]
		delete(s.pending, reply.Id)
		s.silentSince = time.Time{}
		s.mu.Unlock()
		if response != nil {
			response <- Response{s.id, reply}
		}
	}
	s.mu.Lock()
	s.ended = true
	for _, response := range s.pending {
		response <- Response{From: s.id}
	}
	s.pending = nil
	s.mu.Unlock()
}
