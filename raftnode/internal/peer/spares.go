package peer

import (
	"context"
	"net"
	"slices"
)

// Spare streams: to each member that it may soon have to ask for a vote, a member has streams of raft's
// that nobody uses yet. A new leader needs two to each follower at once, one for its heartbeats and one for
// entries. It would make them while nobody can write, and under TLS that takes longer than the election.
//
// A spare stream to a process that is dead would cost the vote that goes over it. So they end with the
// stream that is watched (DropSpares, failover/liveness.go). Those that the port itself has closed are no
// longer in Port.Conns.

// SparesPerMember is how many spare streams there are to one member.
const SparesPerMember = 2

// AddSpare opens a spare stream to a member, unless there are enough; it reports whether there are enough now.
func (p *Port) AddSpare(ctx context.Context, id string) (enough bool, err error) {
	if p.spareCount(id) >= SparesPerMember {
		return true, nil
	}
	c, err := p.Dial(ctx, StreamRaft, id)
	if err != nil {
		return false, err
	}
	p.Mu.Lock()
	defer p.Mu.Unlock()
	if _, open := p.Conns[socketOf(c)]; !open {
		return false, net.ErrClosed
	}
	p.spares[id] = append(p.spares[id], c)
	return len(p.spares[id]) >= SparesPerMember, nil
}

func (p *Port) spareCount(id string) int {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	p.spares[id] = slices.DeleteFunc(p.spares[id], func(c net.Conn) bool {
		_, open := p.Conns[socketOf(c)]
		return !open
	})
	return len(p.spares[id])
}

// takeSpare returns a spare stream to a member, which is the caller's from then on; nil if there is none.
func (p *Port) takeSpare(id string) net.Conn {
	if p.spareCount(id) == 0 {
		return nil
	}
	p.Mu.Lock()
	defer p.Mu.Unlock()
	left := p.spares[id]
	if len(left) == 0 {
		return nil
	}
	c := left[len(left)-1]
	p.spares[id] = left[:len(left)-1]
	return c
}

// DropSpares closes the spare streams to a member.
func (p *Port) DropSpares(id string) {
	p.Mu.Lock()
	dropped := p.spares[id]
	delete(p.spares, id)
	p.Mu.Unlock()
	for _, c := range dropped {
		p.Release(c)
	}
}
