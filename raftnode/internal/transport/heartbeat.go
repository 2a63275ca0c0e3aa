package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// On an overloaded member, heartbeats wait behind thousands of requests. A leader that stepped down for
// that would only add elections to the overload, but raft's lease cannot be changed at run time. So while
// a response is late but within Transport.Patience, raft is told that it has arrived. raft uses it only for
// the lease and for VerifyLeader, and no commit or read depends on either.

// heartbeats holds the latest heartbeat to each follower.
type heartbeats struct {
	mu      sync.Mutex
	latest  map[raft.ServerID]*heartbeat
	senders sync.WaitGroup
}

type heartbeat struct {
	req raft.AppendEntriesRequest
	// heard is when the follower last accepted a heartbeat before this one, or else when the term's first
	// heartbeat was sent.
	heard time.Time
	done  chan struct{} // closed once the following fields are set
	ended time.Time
	resp  raft.AppendEntriesResponse
	err   error
}

func (t *Transport) heartbeat(id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	h := t.sendHeartbeat(id, req)
	for {
		t.lease.ran(id)
		select {
		case <-h.done:
			*resp = h.resp
			return h.err
		case <-time.After(resendPause):
		}
		if t.Patience != nil && time.Since(h.heard) < t.Patience(string(id)) {
			*resp = raft.AppendEntriesResponse{Term: req.Term}
			return nil
		}
	}
}

// sendHeartbeat returns the term's heartbeat that is in flight to a follower, or starts one.
func (t *Transport) sendHeartbeat(id raft.ServerID, req *raft.AppendEntriesRequest) *heartbeat {
	t.beats.mu.Lock()
	defer t.beats.mu.Unlock()
	heard := time.Now()
	if last := t.beats.latest[id]; last != nil && last.req.Term == req.Term {
		select {
		case <-last.done:
		default:
			return last
		}
		if heard = last.heard; last.err == nil && last.resp.Success {
			heard = last.ended
		}
	}
	h := &heartbeat{req: *req, heard: heard, done: make(chan struct{})}
	t.beats.latest[id] = h
	t.beats.senders.Go(func() {
		h.err = t.NetworkTransport.AppendEntries(id, raft.ServerAddress(id), &h.req, &h.resp)
		h.ended = time.Now()
		close(h.done)
	})
	return h
}
