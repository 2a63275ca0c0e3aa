package peer

import (
	"context"
	"net"
	"slices"
)

// Spare streams are idle Raft streams that a voter opens to the other voters in advance. A new leader
// immediately needs two per follower, for heartbeats and for entries. Dialing them would prolong the write
// outage, and with TLS takes longer than the election itself.
//
// A spare stream to a dead process would lose the vote request sent on it. So spares are dropped when the
// liveness connection closes (DropSpares, failover/liveness.go). Spares that the port itself has closed are
// recognized by their absence from Port.Conns.

// SparesPerMember is the number of spare streams kept to each member.
const SparesPerMember = 2

// AddSpare opens a spare stream to a member if one is missing, and reports whether there are now enough.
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

// takeSpare hands a spare stream over to the caller. It returns nil if there is none.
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
