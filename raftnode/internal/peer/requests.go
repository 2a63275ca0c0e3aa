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

	"trivet/trivetpb"
)

// Peer requests: what members ask each other beside Raft (forward, read index,
// confirm, promote, member). One connection a pair and direction carries any
// number of them at once; each frame (frames.go) is a
// PeerRequest or PeerReply, whose id says what belongs together.

const (
	// sendQueue bounds the frames that wait for one connection; whoever has one
	// more to send waits, so the bound on bytes is that of their makers.
	sendQueue = 256
	// A connection is closed if the peer takes no writePiece, or sends no more of a request, for frameStall. That is generous,
	// because Linux wakes a writer only when a third of the socket's buffer is free. A caller that waits for a response gives up sooner.
	writePiece, frameStall = 256 << 10, time.Minute
	// noticeEvery limits the empty replies by which a member shows that a long request is arriving.
	noticeEvery = 50 * time.Millisecond
)

var (
	// ErrNotSent means that a request was definitely not sent.
	ErrNotSent = errors.New("raftnode: the request was not sent")
	// ErrPeerLost means that the connection closed with the request in flight, so its outcome is
	// unknown.
	ErrPeerLost = errors.New("raftnode: the connection to the peer was lost")
)

// frameWriter sends frames on a connection: whoever queues one does not wait
// for the network, and frames that queue up together leave in one write.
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
					c.Close() // the reading side notices and ends the stream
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

// atOnce is a context that waits for nothing.
var atOnce = func() context.Context {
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
	// ReadIndexAtOnce returns nil if ReadIndex has to be asked.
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

// maxServing bounds the requests of one connection that are being answered;
// past it the connection is not read until one is done.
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
			w.send(atOnce, &trivetpb.PeerReply{}) // no request has the ID 0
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
		wg.Add(1)
		go func() {
			defer wg.Done()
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
				c.Close() // too large for a frame: the asker shall not wait for it
			}
			<-slots
		}()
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

// Call sends a request and waits for the response. Its error wraps ErrNotSent, ErrPeerLost or, if a
// sent request timed out, the context's error.
func (p *Clients) Call(ctx context.Context, id string, req *trivetpb.PeerRequest) (*trivetpb.PeerReply, error) {
	reply, err := p.client(id).call(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("member %s: %w", id, err)
	}
	return reply, nil
}

// Begin sends a request without blocking. Unless the call is dropped, its outcome is delivered once
// to the channel, which must have capacity. Begin returns false and delivers nothing if the
// connection is missing or full.
func (p *Clients) Begin(id string, req *trivetpb.PeerRequest, to chan<- Response) (Call, bool) {
	c := p.client(id)
	c.mu.Lock()
	s := c.stream
	c.mu.Unlock()
	if s == nil {
		return Call{}, false
	}
	call, err := s.begin(atOnce, req, to)
	return call, err == nil || errors.Is(err, ErrPeerLost)
}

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

// client keeps one connection to a member, opened when it is needed.
type client struct {
	port *Port
	id   string

	mu     sync.Mutex
	stream *stream
	dial   *dialing // the present attempt, or the last one if that failed
}

// dialing is an attempt to connect. It goes on whoever stops waiting for it:
// the rounds of the read index end with the nearest majority, and the farther
// members would never be reached.
type dialing struct {
	done  chan struct{}
	err   error     // set before done is closed
	retry time.Time // not before; set with err
}

const (
	DialTimeout = 2 * time.Second
	// dialPause is how long a member that could not be reached is left alone.
	dialPause = 25 * time.Millisecond
)

// stream is one connection and what is under way on it.
type stream struct {
	id      string // the member at the other end
	conn    net.Conn
	w       *frameWriter
	silence time.Duration // the port's

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]chan<- Response // each with room for what becomes of it
	// silentSince is when the first request was sent that nothing at all has been heard
	// since; zero for none.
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

// begin sends a request, and waits for room in the queue until ctx is done. An error
// says that it was certainly not sent: ErrNotSent that nothing goes to the
// channel, ErrPeerLost that the end of the connection has.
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
	// Never given to the connection.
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

// drop needs mu.
func (s *stream) drop(id uint64) {
	delete(s.pending, id)
	if !s.ended && !s.silentSince.IsZero() && time.Since(s.silentSince) >= s.silence {
		s.ended = true
		s.conn.Close() // the reading side does the rest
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

// open returns the present stream, or a new one.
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
	return nil, ErrPeerLost // connected, and gone again
}

// connect makes one attempt, and then reads what comes until the connection
// ends.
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

// read hands out replies until the connection ends, then loses what waits.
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
