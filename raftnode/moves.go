package raftnode

import (
	"context"
	"fmt"
	"sync"

	"trivet/internal/trivetpb"
)

// A caller that announces an address other than its configured one has either moved, or is a clone of a running
// member. A clone must be refused: it would receive the original's traffic, and could change the configuration.

// moveProbes holds the probes of old addresses that are in flight, by member ID. The zero value is empty.
type moveProbes struct {
	mu   sync.Mutex
	byID map[string]*moveProbe
}

type moveProbe struct {
	done  chan struct{}
	reply *trivetpb.HelloReply // set before done is closed; nil if there was no response
}

// checkMove returns an error if the caller is a clone, that is, if another process with its incarnation
// responds at its configured address. It may block for memberTimeout.
func (n *Node) checkMove(h *trivetpb.Hello) error {
	if len(h.Starts) == 0 || n.port.Announced(h.From) == h.Address {
		return nil
	}
	there := n.probeOldAddress(h.From).GetProgress()
	if there.GetIncarnation() == h.Incarnation && there.GetStart() != h.Starts[len(h.Starts)-1].Start {
		return fmt.Errorf("member %s is still running at its configured address, so the one at %s is a copy: stop one of them", h.From, h.Address)
	}
	return nil
}

// probeOldAddress probes a member at its configured address. Concurrent calls share one probe; otherwise two
// members that each respond at both an old and a new address would probe each other endlessly.
func (n *Node) probeOldAddress(id string) *trivetpb.HelloReply {
	m := &n.moves
	m.mu.Lock()
	if p := m.byID[id]; p != nil {
		m.mu.Unlock()
		<-p.done
		return p.reply
	}
	if m.byID == nil {
		m.byID = map[string]*moveProbe{}
	}
	p := &moveProbe{done: make(chan struct{})}
	m.byID[id] = p
	m.mu.Unlock()

	ctx, cancel := context.WithTimeout(n.ctx, memberTimeout)
	defer cancel()
	p.reply = n.port.Probe(ctx, id)
	m.mu.Lock()
	delete(m.byID, id)
	m.mu.Unlock()
	close(p.done)
	return p.reply
}
