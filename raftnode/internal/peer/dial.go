package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"trivet/internal/trivetpb"
)

// Dial opens a stream to a member's last announced address, falling back to its configured one.
func (p *Port) Dial(ctx context.Context, kind byte, id string) (net.Conn, error) {
	address, err := p.Address(id)
	if err != nil {
		return nil, err
	}
	p.Mu.Lock()
	at := p.At[id]
	p.Mu.Unlock()
	if at != "" && at != address {
		half, cancel := context.WithTimeout(ctx, DialTimeout/2)
		c, err := p.dialAt(half, kind, id, at)
		cancel()
		if err == nil {
			return c, nil
		}
		p.Moved(id, "")
	}
	return p.dialAt(ctx, kind, id, address)
}

// Moved records a member's announced address. An empty address clears it.
func (p *Port) Moved(id, at string) {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	if at == "" {
		delete(p.At, id)
	} else {
		p.At[id] = at
	}
}

// Announced returns the address recorded by Moved.
func (p *Port) Announced(id string) string {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	return p.At[id]
}

// Probe makes a handshake with a member at its configured address, and closes the connection. It returns
// the response, which may be a refusal and is not passed to Members, or nil if there was none.
func (p *Port) Probe(ctx context.Context, id string) *trivetpb.HelloReply {
	address, err := p.Address(id)
	if err != nil {
		return nil
	}
	c, err := p.connect(ctx, id, address)
	if err != nil {
		return nil
	}
	defer p.Release(c)
	hello, _ := p.introduce(id)
	reply := new(trivetpb.HelloReply)
	if writeHello(c, hello, StreamRequests) != nil || readHello(c, reply) != nil {
		return nil
	}
	return reply
}

// connect opens a connection to a member, with TLS if this member has a certificate. It falls back to plaintext
// if the peer does not use TLS and Members still allows that.
func (p *Port) connect(ctx context.Context, id, address string) (net.Conn, error) {
	if p.TLS == nil {
		return p.open(ctx, id, address, false)
	}
	c, err := p.open(ctx, id, address, true)
	if !errors.Is(err, errNoTLS) {
		return c, err
	}
	why := p.distrusts(Conn{ID: id})
	if why == "" {
		return p.open(ctx, id, address, false)
	}
	p.noteDistrust(id, address, why)
	return nil, fmt.Errorf("member %s at %s: %w", id, address, &errDistrusted{why})
}

// open dials an address and tracks the connection, with a TLS handshake if secure is set. The connection's
// deadline is left set for the member handshake.
func (p *Port) open(ctx context.Context, id, address string, secure bool) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.dialing, cancel)()
	c, err := p.DialTo(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("member %s at %s: %w", id, address, err)
	}
	if !p.Track(c, Conn{ID: id, address: address}) {
		c.Close()
		return nil, net.ErrClosed
	}
	deadline := time.Now().Add(helloTimeout)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	c.SetDeadline(deadline)
	if secure {
		secured, err := p.dialTLS(c, id)
		if err != nil {
			p.Release(c)
			if distrusted := (*errDistrusted)(nil); errors.As(err, &distrusted) {
				p.noteDistrust(id, address, distrusted.why)
			}
			return nil, fmt.Errorf("member %s at %s: %w", id, address, err)
		}
		c = secured
	}
	return c, nil
}

func (p *Port) introduce(id string) (hello *trivetpb.Hello, handleReply func(*trivetpb.HelloReply) error) {
	hello = &trivetpb.Hello{Protocol: peerProtocol, ClusterId: p.cluster, From: p.ID, To: id}
	if p.Members == nil {
		return hello, func(*trivetpb.HelloReply) error { return nil }
	}
	return hello, p.Members.Introduce(id, hello)
}

// dialAt connects to a member at an address, and performs the calling side of the handshake.
func (p *Port) dialAt(ctx context.Context, kind byte, id, address string) (net.Conn, error) {
	c, err := p.connect(ctx, id, address)
	if err != nil {
		return nil, err
	}
	hello, handleReply := p.introduce(id)
	var reply trivetpb.HelloReply
	if err = writeHello(c, hello, kind); err == nil {
		err = readHello(c, &reply)
	}
	if err == nil {
		p.noteRefusal(id, address, reply.Refused)
		// Record the peer first, so that a configuration change after handleReply's check still finds this
		// connection.
		p.recordPeer(c, &reply)
		err = handleReply(&reply)
		if reply.Refused != "" {
			err = fmt.Errorf("%w: %s", errRefused, reply.Refused)
		}
	}
	if err == nil {
		err = c.SetDeadline(time.Time{})
	}
	if err != nil {
		p.Release(c)
		return nil, fmt.Errorf("member %s at %s: %w", id, address, err)
	}
	p.closeOldAddressConns(Conn{ID: id, Incarnation: reply.Incarnation, address: address})
	return c, nil
}

// noteRefusal records why a peer refused this member, or "" if it did not, and logs each new reason.
func (p *Port) noteRefusal(id, address, reason string) {
	sentence := ""
	if reason != "" {
		sentence = fmt.Sprintf("member %s rejected the connection: %s", id, reason)
	}
	if p.newRefusal(id, sentence) {
		p.log.Warn("a peer rejected this member", "peer", id, "address", address, "reason", reason)
	}
}

// noteDistrust records why this member refuses to talk to a peer, and logs each new reason.
func (p *Port) noteDistrust(id, address, why string) {
	if p.newRefusal(id, why) {
		p.log.Warn("refusing to connect to a peer", "peer", id, "address", address, "reason", why)
	}
}

func (p *Port) newRefusal(id, sentence string) bool {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	again := p.refused[id] == sentence
	p.refused[id] = sentence
	return sentence != "" && !again
}

// Refusals returns the reasons why outgoing connections were refused, whether by the peer or by this member.
// The result is sorted, and has at most one reason per peer.
func (p *Port) Refusals() []string {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	var reasons []string
	for _, sentence := range p.refused {
		if sentence != "" {
			reasons = append(reasons, sentence)
		}
	}
	slices.Sort(reasons)
	return reasons
}

// recordPeer stores the identity from a peer's handshake response.
func (p *Port) recordPeer(c net.Conn, reply *trivetpb.HelloReply) {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	if with, ok := p.Conns[socketOf(c)]; ok {
		with.Incarnation, with.Met, with.Proof = reply.Incarnation, true, proofOf(c)
		p.Conns[socketOf(c)] = with
	}
}
