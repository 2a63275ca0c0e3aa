package raftnode

import (
	"context"
	"iter"
	"time"

	"trivet/internal/trivetpb"
)

// probePeers makes a handshake with each member at its configured address, and yields the responses as
// they arrive, including refusals. It omits members that do not respond in time.
func (n *Node) probePeers(ids []string, timeout time.Duration) iter.Seq2[string, *trivetpb.HelloReply] {
	type response struct {
		id    string
		reply *trivetpb.HelloReply
	}
	return func(yield func(string, *trivetpb.HelloReply) bool) {
		ctx, cancel := context.WithTimeout(n.ctx, timeout)
		defer cancel()
		responses := make(chan response, len(ids))
		for _, id := range ids {
			if !n.spawn(func() { responses <- response{id, n.port.Probe(ctx, id)} }) {
				return
			}
		}
		for range ids {
			if r := <-responses; r.reply != nil && !yield(r.id, r.reply) {
				return
			}
		}
	}
}

// sleep waits for d. It returns false if the member stops first.
func (n *Node) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-n.ctx.Done():
		return false
	}
}
