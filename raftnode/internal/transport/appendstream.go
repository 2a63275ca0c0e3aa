package transport

import (
	"maps"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/peer"
)

// appendStreams are the connections over which this node's raft sends entries, one for each follower. Unlike those of raft's
// own transport, they give a long request more time, and have a cheaper encoding (codec.go).
type appendStreams struct {
	port *peer.Port
	// timeout is that of a dial. For each appendBytes of a request, begun ones too, it is that of
	// the request's way out, and that of the wait for its answer.
	timeout time.Duration

	mu sync.Mutex
	// idle has those without a request under way. So a request of an ended term that hangs holds up none of the next.
	idle map[raft.ServerID]*appendStream
}

// appendStream carries one request at a time to one follower, of one term: one of an earlier term may lead to a process that has
// died since.
type appendStream struct {
	net.Conn
	appendCodec
	term uint64
}

// append sends a request and waits for the answer.
func (a *appendStreams) append(id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	s, err := a.take(id, req.Term)
	if err != nil {
		return err
	}
	timeout := a.timeoutOf(req)
	s.SetWriteDeadline(time.Now().Add(timeout))
	if err = s.send(req); err == nil {
		s.SetReadDeadline(time.Now().Add(timeout))
		err = s.receive(resp)
	}
	if err != nil {
		s.Close() // a late answer would be taken for that of the next request
		return err
	}
	if other := a.swap(id, s); other != nil {
		other.Close()
	}
	return nil
}

// take returns a stream to a follower, which is the caller's alone.
func (a *appendStreams) take(id raft.ServerID, term uint64) (*appendStream, error) {
	if s := a.swap(id, nil); s != nil {
		if s.term == term {
			return s, nil
		}
		s.Close()
	}
	a.forgetFormerMembers()
	conn, frames, err := peer.RaftStreams{Port: a.port}.DialAppends(string(id), a.timeout)
	switch {
	case err != nil:
		return nil, err
	case frames:
		return &appendStream{conn, frameCodec{peer.NewFrames(conn)}, term}, nil
	}
	return &appendStream{conn, newMsgpackCodec(conn), term}, nil
}

// swap makes s the idle stream to a follower, and returns the one before. Either may be nil.
func (a *appendStreams) swap(id raft.ServerID, s *appendStream) *appendStream {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.idle[id]
	a.idle[id] = s
	return before
}

// forgetFormerMembers lets go of the streams to those that the port has no connection to any more.
func (a *appendStreams) forgetFormerMembers() {
	a.mu.Lock()
	defer a.mu.Unlock()
	connected := map[raft.ServerID]bool{}
	for _, c := range a.port.Connections() {
		connected[raft.ServerID(c.ID)] = true
	}
	maps.DeleteFunc(a.idle, func(id raft.ServerID, _ *appendStream) bool { return !connected[id] })
}

// appendBytes is how much data a request carries, unless one entry alone has more. raft counts
// entries, 64 of them, which may be megabytes each: over a link that does not take them all
// within the timeout the same request would be sent again for ever.
const appendBytes = 1 << 20

// cutRequest leaves of a request's entries no more than appendBytes. raft looks at the
// entries of its request to see what the follower has (updateLastAppended), and sends the
// rest next.
func cutRequest(req *raft.AppendEntriesRequest) {
	bytes := 0
	for i, l := range req.Entries {
		if bytes += len(l.Data); i > 0 && bytes > appendBytes {
			req.Entries = req.Entries[:i]
			return
		}
	}
}

// timeoutOf is how long a request may be on its way, and its answer be waited for.
func (a *appendStreams) timeoutOf(req *raft.AppendEntriesRequest) time.Duration {
	bytes := 0
	for _, l := range req.Entries {
		bytes += len(l.Data)
	}
	return a.timeout * time.Duration(1+bytes/appendBytes)
}
