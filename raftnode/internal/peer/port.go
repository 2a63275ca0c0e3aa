package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

// Port is the listener for peer traffic. Every connection, with or without TLS, starts with
//
//	1 byte   'R' for a stream of raft's transport, 'P' for peer requests
//	2 bytes  length of a Hello, big endian, then the Hello
//
// The response is a HelloReply with the same framing. A caller from another cluster, or one that
// expected another member at a reused address, is rejected before any Raft traffic. Otherwise
// acknowledgments could be counted for the wrong member.
type Port struct {
	Ln      net.Listener
	cluster string
	ID      string
	DialTo  func(ctx context.Context, address string) (net.Conn, error)
	// Address returns a member's configured address, or an error if the member is unknown.
	Address func(id string) (string, error)
	// Serve handles a stream of peer requests until the connection closes.
	Serve func(from Caller, c net.Conn)
	// ServeAppends handles a stream of entries (DialAppends) until the connection closes. It must be set
	// before the port accepts connections.
	ServeAppends func(from Caller, c net.Conn)
	// Members identifies this member and authorizes peers. Nil accepts every peer that Address knows.
	Members Members
	// OtherCluster reports whether a caller belongs to another cluster, and if so fills in the
	// refusal. By default the caller must name the ID given to NewPort.
	OtherCluster func(*trivetpb.Hello, *trivetpb.HelloReply) bool
	// Succeeds, if set, reports whether this member's cluster was recovered or restored from the given one. A
	// caller that names such a cluster is passed to OtherCluster even if it cannot be authenticated, because
	// this cluster may have changed its CA since.
	Succeeds func(cluster string) bool
	// TLS holds this member's credentials. Nil disables TLS.
	TLS *TLS
	// Seen, if set, is called when a member has connected.
	Seen func(id string)
	// Silence is how long a peer may send nothing with a request in flight before an abandoned request
	// also closes the connection. TCP's own timeout would far outlast a partition.
	Silence time.Duration
	// Stall is how long a partly received request on a Raft stream may make no progress before the stream is
	// closed.
	Stall time.Duration
	log   *slog.Logger

	raft chan net.Conn // accepted streams for raft's transport
	Stop chan struct{}
	wg   sync.WaitGroup
	// dialing is canceled by Cut, which thereby aborts the dials that have no connection to close yet.
	dialing     context.Context
	stopDialing context.CancelFunc

	Mu    sync.Mutex
	Conns map[net.Conn]Conn // all open connections, incoming and outgoing
	// At holds the addresses that peers announced, where they differ from Address.
	At      map[string]string
	refused map[string]string // the latest reason for a refusal, by member ID
	spares  map[string][]net.Conn
	closed  bool
}

// Caller identifies who opened a connection: its member ID, data directory and, with TLS, public
// key.
type Caller struct{ ID, Incarnation, Key string }

// Conn describes the remote end of a connection.
type Conn struct {
	ID          string // the peer's member ID; empty until it is known
	Incarnation string
	Incoming    bool
	// Claim is the log index of the configuration by which an incoming peer claims membership.
	Claim uint64
	// Introductions is the peer's signed evidence for its Claim, not verified yet.
	Introductions []*trivetpb.Introduction
	// unlisted is set if the peer was accepted on its claim alone, and is not in this member's configuration.
	unlisted bool
	// Met is true once the handshake is complete and the data directory is known.
	Met bool
	// address is the address that was dialed, or that an incoming peer announced.
	address string
	// requestsSince is when an incoming stream of peer requests began; zero for any other connection.
	requestsSince time.Time
	Proof
}

// Members authorizes the port's peers.
type Members interface {
	// Distrusts returns a reason and a remedy if a peer's proof does not authenticate its ID, and ""
	// otherwise.
	Distrusts(Conn) string
	// Introduce identifies this member to a peer. The returned function validates the peer's response.
	Introduce(id string, h *trivetpb.Hello) (handleReply func(*trivetpb.HelloReply) error)
	// Admit decides whether to accept an incoming connection.
	Admit(*trivetpb.Hello, *trivetpb.HelloReply)
	// StillAuthorized reports whether a connection is still authorized.
	StillAuthorized(Conn) bool
}

const (
	StreamRaft     = 'R'
	StreamRequests = 'P'

	peerProtocol = 1
	// maxHello leaves room for the incarnations of the maximum number of initial members.
	maxHello = 16 << 10
	// helloTimeout limits a handshake, so that an idle connection cannot hold its slot for long.
	helloTimeout = 3 * time.Second
	// maxHandshakes limits the unidentified connections (handshakes.go), each of which costs a goroutine and a
	// few KiB. A member must complete its handshake before this many newer connections arrive.
	maxHandshakes = 256
	// maxConnsPerPeer is the number of connections with one member, in both directions, at which further
	// incoming ones are refused. It leaves ample room for raft's pool, entries, snapshots, spares and peer
	// requests.
	maxConnsPerPeer = 32
	// maxUnlistedConns limits the connections of all peers together that are not in this member's
	// configuration. There are few such peers, because members are added one at a time.
	maxUnlistedConns = 2 * maxConnsPerPeer
)

// errRefused is wrapped by the error of Dial if the peer rejected the handshake.
var errRefused = errors.New("refused by the peer")

// errSlotLost means that a connection was evicted just as its handshake completed. The peer redials.
var errSlotLost = errors.New("closed for a newer connection")

func NewPort(ln net.Listener, cluster, id string, log *slog.Logger) *Port {
	dialing, stopDialing := context.WithCancel(context.Background())
	return &Port{
		Ln: ln, cluster: cluster, ID: id, log: log, Stall: time.Minute, dialing: dialing, stopDialing: stopDialing,
		OtherCluster: func(h *trivetpb.Hello, r *trivetpb.HelloReply) bool {
			if h.ClusterId != cluster {
				RefuseCluster(h, r, id, cluster)
			}
			return h.ClusterId != cluster
		},
		raft:    make(chan net.Conn),
		Stop:    make(chan struct{}),
		Conns:   map[net.Conn]Conn{},
		At:      map[string]string{},
		refused: map[string]string{},
		spares:  map[string][]net.Conn{},
	}
}

// RefuseCluster fills in the response of a member to a caller from another cluster.
func RefuseCluster(h *trivetpb.Hello, r *trivetpb.HelloReply, member, cluster string) {
	r.Code = trivetpb.HelloReply_OTHER_CLUSTER
	r.Refused = fmt.Sprintf("member %s belongs to cluster %s, not %s (is --initial-cluster the same on every member? After trivet recover, stop the members that were left behind)", member, cluster, h.ClusterId)
}

// Start starts accepting connections.
func (p *Port) Start() {
	p.spawn(p.accept)
}

func (p *Port) accept() {
	pending := newHandshakes(maxHandshakes)
	for {
		c, err := p.Ln.Accept()
		if err != nil {
			select {
			case <-p.Stop:
				return
			case <-time.After(20 * time.Millisecond): // most likely out of file descriptors
				p.log.Warn("cannot accept a peer", "error", err)
				continue
			}
		}
		if !p.Track(c, Conn{Incoming: true}) {
			c.Close()
			return
		}
		slot, ok := pending.begin(c, p.Stop)
		if !ok {
			p.Release(c)
			return
		}
		ok = p.spawn(func() {
			c, kind, from, err := p.acceptHandshake(c)
			if !pending.end(slot) && err == nil {
				err = errSlotLost
			}
			if err != nil {
				p.log.Debug("peer connection refused", "remote", c.RemoteAddr(), "error", err)
				p.Release(c)
				return
			}
			if p.Seen != nil {
				p.Seen(from.ID)
			}
			if kind == StreamRequests {
				p.Serve(from, c)
				p.Release(c)
				return
			}
			p.serveRaft(from, c)
		})
		if !ok {
			p.Release(c)
			return
		}
	}
}

// acceptHandshake is the accepting side of the handshake. It returns the connection to use, which wraps socket
// if the peer uses TLS.
func (p *Port) acceptHandshake(socket net.Conn) (c net.Conn, kind byte, from Caller, err error) {
	c = socket
	c.SetDeadline(time.Now().Add(helloTimeout))
	var head [1]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return c, 0, Caller{}, err
	}
	if head[0] == recordHandshake {
		secured, err := p.acceptTLS(c)
		if err != nil {
			return c, 0, Caller{}, err
		}
		c = secured
		if _, err := io.ReadFull(c, head[:]); err != nil {
			return c, 0, Caller{}, err
		}
	}
	if head[0] != StreamRaft && head[0] != StreamRequests {
		return c, 0, Caller{}, fmt.Errorf("unknown stream type %q", head[0])
	}
	var hello trivetpb.Hello
	if err := readHello(c, &hello); err != nil {
		return c, 0, Caller{}, err
	}
	with := Conn{
		ID: hello.From, Incarnation: hello.Incarnation, Incoming: true, Claim: hello.ConfigIndex, Introductions: hello.Introductions,
		Met: true, Proof: proofOf(c), address: hello.Address,
	}
	if head[0] == StreamRequests {
		with.requestsSince = time.Now()
	}
	refused := p.distrusts(with) // checked first, so that an unauthenticated peer learns at most that its cluster was replaced
	mayLearnCluster := refused == "" || with.Signed && with.CertID == hello.From || p.Succeeds != nil && p.Succeeds(hello.ClusterId)
	var reply trivetpb.HelloReply
	switch {
	case mayLearnCluster && hello.Protocol == peerProtocol && p.OtherCluster(&hello, &reply):
		refused = reply.Refused // takes precedence: this cluster's configuration cannot authenticate another cluster's member
	case refused != "":
	case hello.Protocol != peerProtocol:
		refused = fmt.Sprintf("member %s speaks peer protocol %d, not %d", p.ID, peerProtocol, hello.Protocol)
	case hello.To != p.ID:
		refused = fmt.Sprintf("this is member %s, not %s", p.ID, hello.To)
	case hello.From == p.ID || !ValidID(hello.From):
		refused = fmt.Sprintf("%q is not a valid peer ID", hello.From)
	case head[0] == StreamRaft && raftconf.NeverVoted(hello.JoinedAt, hello.ConfigIndex):
		refused = fmt.Sprintf("member %s has not been promoted, so it can neither campaign nor lead", hello.From)
	case p.Members == nil && !p.member(hello.From):
		refused = fmt.Sprintf("%s is not a member of the cluster", hello.From)
	default:
		if p.Members != nil {
			p.Members.Admit(&hello, &reply)
			if refused = reply.Refused; refused == "" && head[0] == StreamRaft && reply.Forming {
				refused = fmt.Sprintf("member %s is waiting for all initial members before bootstrapping", p.ID)
			}
		}
		if refused == "" {
			p.closeOldAddressConns(with)
			p.evictAbandoned(with.ID)
		}
		switch {
		case refused != "":
		case !p.registerPeer(socket, with):
			refused = fmt.Sprintf("member %s has too many open connections", hello.From)
		case p.Members != nil && !hello.Forming && !p.Members.StillAuthorized(with):
			// The configuration changed between Admit and registerPeer, so CloseUnauthorized missed this
			// connection. The peer's retry gets the precise reason. A peer that is bootstrapping only wants the
			// response.
			refused = fmt.Sprintf("the membership just changed, and %s may no longer be a member", hello.From)
		}
	}
	reply.Refused = refused
	if err := writeHello(c, &reply); err != nil {
		return c, 0, Caller{}, err
	}
	if refused != "" {
		return c, 0, Caller{}, errors.New(refused)
	}
	return c, head[0], Caller{hello.From, hello.Incarnation, with.Key}, c.SetDeadline(time.Time{})
}

// distrusts calls Members.Distrusts, and trusts every peer if Members is nil.
func (p *Port) distrusts(c Conn) string {
	if p.Members == nil {
		return ""
	}
	return p.Members.Distrusts(c)
}

// member reports whether this member knows an address for id.
func (p *Port) member(id string) bool {
	_, err := p.Address(id)
	return err == nil
}

// closeOldAddressConns is called with a member's new connection. It closes the member's connections that have
// the same incarnation and direction, but another address. The member's old host may have vanished without
// closing them. They would otherwise time out one by one, and count toward maxConnsPerPeer meanwhile.
func (p *Port) closeOldAddressConns(now Conn) {
	p.Mu.Lock()
	conns := maps.Clone(p.Conns)
	p.Mu.Unlock()
	for c, with := range conns {
		if with.Met && with.ID == now.ID && with.Incarnation == now.Incarnation && with.Incoming == now.Incoming && with.address != now.address {
			p.Release(c)
		}
	}
}

// evictAbandoned closes one of a member's incoming request streams, if it has at least half of maxConnsPerPeer.
// When the first packet of a request is lost, the sender's close waits behind it, so the stream looks idle
// here; such streams would eventually lock the member out. The streams in use are the oldest or the very
// newest, so the victim is the newest stream that is older than Stall.
func (p *Port) evictAbandoned(id string) {
	var abandoned net.Conn
	var since time.Time
	count := 0
	p.Mu.Lock()
	for c, with := range p.Conns {
		if with.ID != id || with.requestsSince.IsZero() {
			continue
		}
		if count++; with.requestsSince.After(since) && time.Since(with.requestsSince) > p.Stall {
			abandoned, since = c, with.requestsSince
		}
	}
	p.Mu.Unlock()
	if abandoned != nil && count >= maxConnsPerPeer/2 {
		p.Release(abandoned)
	}
}

// CloseUnauthorized closes connections that are no longer authorized. Those still in their handshake are
// checked when it completes.
func (p *Port) CloseUnauthorized() {
	p.Mu.Lock()
	conns := maps.Clone(p.Conns)
	p.Mu.Unlock()
	for c, with := range conns {
		if with.Met && !p.Members.StillAuthorized(with) {
			p.Moved(with.ID, "")
			p.Release(c)
		}
	}
}

// Disconnect closes all connections that have completed their handshake.
func (p *Port) Disconnect() {
	p.Mu.Lock()
	conns := maps.Clone(p.Conns)
	p.Mu.Unlock()
	for c, with := range conns {
		if with.Met {
			p.Release(c)
		}
	}
}

// vtMessage is a message with vtprotobuf's generated methods.
type vtMessage interface {
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
}

func writeHello(c net.Conn, m vtMessage, head ...byte) error {
	b, err := m.MarshalVT()
	if err != nil || len(b) > maxHello {
		return fmt.Errorf("hello of %d bytes: %w", len(b), err)
	}
	head = binary.BigEndian.AppendUint16(head, uint16(len(b)))
	_, err = c.Write(append(head, b...))
	return err
}

func readHello(c net.Conn, m vtMessage) error {
	var n [2]byte
	if _, err := io.ReadFull(c, n[:]); err != nil {
		return err
	}
	b := make([]byte, binary.BigEndian.Uint16(n[:]))
	if len(b) > maxHello {
		return fmt.Errorf("hello of %d bytes", len(b))
	}
	if _, err := io.ReadFull(c, b); err != nil {
		return err
	}
	return m.UnmarshalVT(b)
}

// Track registers an open connection. It returns false if the port is closed.
func (p *Port) Track(c net.Conn, with Conn) bool {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	if p.closed {
		return false
	}
	p.Conns[c] = with
	return true
}

// registerPeer records the peer of an incoming connection. It returns false if that would exceed a connection
// limit.
func (p *Port) registerPeer(c net.Conn, with Conn) bool {
	with.unlisted = !p.member(with.ID)
	p.Mu.Lock()
	defer p.Mu.Unlock()
	n, unlisted := 0, 0
	for _, other := range p.Conns {
		if other.ID == with.ID {
			n++
		}
		if other.unlisted {
			unlisted++
		}
	}
	if n >= maxConnsPerPeer || with.unlisted && unlisted >= maxUnlistedConns {
		return false
	}
	p.Conns[c] = with
	return true
}

// Connections returns the peer of each open connection.
func (p *Port) Connections() []Conn {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	return slices.Collect(maps.Values(p.Conns))
}

// spawn runs f in a goroutine that Close waits for. It returns false, without running f, if the port is closed.
func (p *Port) spawn(f func()) bool {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	if p.closed {
		return false
	}
	p.wg.Go(f)
	return true
}

// Release closes a connection and stops tracking it.
func (p *Port) Release(c net.Conn) {
	p.Mu.Lock()
	delete(p.Conns, socketOf(c))
	p.Mu.Unlock()
	c.Close()
}

// Close stops listening, closes every connection, and waits for the port's goroutines. raft's transport would
// leave its pooled connections open, and their handlers running.
func (p *Port) Close() {
	p.Cut()
	p.wg.Wait()
}

// Cut closes the listener and all connections without waiting.
func (p *Port) Cut() {
	p.Mu.Lock()
	if p.closed {
		p.Mu.Unlock()
		return
	}
	p.closed = true
	conns := make([]net.Conn, 0, len(p.Conns))
	for c := range p.Conns {
		conns = append(conns, c)
	}
	clear(p.Conns) // raft's handlers are not joined, and may call Release later
	p.Mu.Unlock()
	close(p.Stop)
	p.stopDialing()
	p.Ln.Close()
	for _, c := range conns {
		c.Close()
	}
}
