package transport

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftstore"
)

// appendStreams holds the connections over which this member's raft sends entries, one for each follower.
// Unlike those of raft's own transport, they let a request take as long as it makes progress, and have a
// cheaper encoding (codec.go).
type appendStreams struct {
	port *peer.Port
	// timeout is how long a dial may take, and a request may go without progress.
	timeout time.Duration

	mu sync.Mutex
	// idle holds the streams without a request in flight. A busy stream is not listed, so a hung request of an
	// old term cannot block the next term's.
	idle map[raft.ServerID]*appendStream
}

// appendStream carries one request at a time to one follower. It is used in only one term, because an older
// stream may lead to a process that has since died.
type appendStream struct {
	*peer.Exchange
	frameCodec
	term uint64
}

// append sends a request and waits for the response.
func (a *appendStreams) append(r call, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	s, err := a.take(r.id, req.Term)
	if err != nil {
		return err
	}
	s.OnNotice = r.advanced
	if err = s.send(req); err == nil {
		err = s.receive(resp)
	}
	if err != nil {
		s.Close() // a late response would be mistaken for the next request's
		return err
	}
	if other := a.swap(r.id, s); other != nil {
		other.Close()
	}
	return nil
}

// take returns a stream to a follower for the caller's exclusive use.
func (a *appendStreams) take(id raft.ServerID, term uint64) (*appendStream, error) {
	if s := a.swap(id, nil); s != nil {
		if s.term == term {
			return s, nil
		}
		s.Close()
	}
	a.forgetFormerMembers()
	conn, err := peer.RaftStreams{Port: a.port}.DialAppends(string(id), a.timeout)
	if err != nil {
		return nil, err
	}
	return &appendStream{conn, frameCodec{peer.NewFrames(conn)}, term}, nil
}

// swap makes s the idle stream to a follower, and returns the previous one. Either may be nil.
func (a *appendStreams) swap(id raft.ServerID, s *appendStream) *appendStream {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.idle[id]
	a.idle[id] = s
	return before
}

// forgetFormerMembers drops the idle streams of members to which the port has no connection left.
func (a *appendStreams) forgetFormerMembers() {
	a.mu.Lock()
	defer a.mu.Unlock()
	connected := map[raft.ServerID]bool{}
	for _, c := range a.port.Connections() {
		connected[raft.ServerID(c.ID)] = true
	}
	maps.DeleteFunc(a.idle, func(id raft.ServerID, _ *appendStream) bool { return !connected[id] })
}

// appendBytes limits the data in one request, unless a single entry is larger. raft limits only the number of
// entries, to 64, but each may be megabytes, and none commits until all have arrived.
const appendBytes = 1 << 20

// fillRequest loads the data of a request's entries, and cuts or extends the request to at most appendBytes.
// raft reads the modified request to see what the follower has received (updateLastAppended), and sends the
// rest next. If an entry has been deleted since raft chose it, fillRequest fails, and raft builds another
// request.
func (t *Transport) fillRequest(r call, req *raft.AppendEntriesRequest) (err error) {
	if req.Entries, err = t.log.LoadFirst(req.Entries, appendBytes); err == nil {
		t.extendRequest(r, req)
	}
	return err
}

const (
	// raftEntries is raft's limit on the entries of a request.
	raftEntries = 64
	// appendEntries is the maximum number of entries in a request after extendRequest.
	appendEntries = 4096
)

// extendRequest adds committed entries to a request that raft has cut off at raftEntries. With one request in
// flight, a distant follower would otherwise receive fewer small entries per second than a nearby quorum
// commits. Raising raft's own limit would also lengthen the state machine's queue.
func (t *Transport) extendRequest(r call, req *raft.AppendEntriesRequest) {
	if len(req.Entries) != raftEntries || !t.followers.get(r.id, r.term).matched {
		return
	}
	entries, bytes := slices.Clip(req.Entries), raftstore.Bytes(req.Entries)
	for next := req.PrevLogEntry + raftEntries + 1; next <= req.LeaderCommitIndex && bytes < appendBytes && len(entries) < appendEntries; next++ {
		l := new(raft.Log)
		if t.log.Read(next, l) != nil || bytes+len(l.Data) > appendBytes {
			break
		}
		entries, bytes = append(entries, l), bytes+len(l.Data)+len(l.Extensions)
	}
	if r.wanted() { // still the leader, whose log only grows, so all entries are from the same history
		req.Entries = entries
	}
}
