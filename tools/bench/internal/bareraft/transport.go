package bareraft

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// A request is numbers of eight bytes: the term, the index and term of the entry before, the commit index, and how many entries follow.
// Each of these has its term, type and length, and then its data. The answer is one byte.

// transport is a raft.Transport that sends nothing but entries.
type transport struct {
	*raft.InmemTransport // for addresses
	log                  *log
	followers            map[raft.ServerID]*stream
	received             chan raft.RPC

	mu sync.Mutex
	// failed is the first failure. raft would go on without that follower, and a run would count fewer copies than it says.
	failed error
}

// stream leads to a follower. It belongs to raft's goroutine for that one.
type stream struct {
	conn   io.ReadWriter
	buffer []byte
}

var errBehind = errors.New("bareraft: a follower is too far behind: repeat the run on a quieter machine")

func (t *transport) Consumer() <-chan raft.RPC { return t.received }

func (t *transport) RequestVote(_ raft.ServerID, _ raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	resp.Term, resp.Granted = req.Term, true
	return nil
}

func (t *transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (t *transport) AppendEntries(id raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	resp.Term, resp.Success = req.Term, true
	if len(req.Entries) == 0 {
		return t.failure() // with which the leader steps down
	}
	err := t.replicate(t.followers[id], req)
	if err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.failed == nil {
			t.failed = err
		}
	}
	return err
}

// replicate returns nil once the request's entries are on the follower's disk and on this one.
func (t *transport) replicate(s *stream, req *raft.AppendEntriesRequest) error {
	s.buffer = appendRequest(s.buffer[:0], req)
	if _, err := s.conn.Write(s.buffer); err != nil {
		return err
	}
	if _, err := io.ReadFull(s.conn, s.buffer[:1]); err != nil {
		return err
	}
	if last, _ := t.log.LastIndex(); last-lastIndex(req) > keptEntries/2 {
		return errBehind
	}
	return t.log.awaitSynced(lastIndex(req))
}

func (t *transport) failure() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.failed
}

func lastIndex(req *raft.AppendEntriesRequest) uint64 {
	return req.PrevLogEntry + uint64(len(req.Entries))
}

func appendRequest(b []byte, req *raft.AppendEntriesRequest) []byte {
	b = appendNumbers(b, req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex, uint64(len(req.Entries)))
	for _, l := range req.Entries {
		b = append(appendNumbers(b, l.Term, uint64(l.Type), uint64(len(l.Data))), l.Data...)
	}
	return b
}

var leaderHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leaderID), Addr: []byte(leaderID)}

func readRequest(r *bufio.Reader) (*raft.AppendEntriesRequest, error) {
	req := &raft.AppendEntriesRequest{RPCHeader: leaderHeader}
	var entries, term, kind, size uint64
	if err := readNumbers(r, &req.Term, &req.PrevLogEntry, &req.PrevLogTerm, &req.LeaderCommitIndex, &entries); err != nil {
		return nil, err
	}
	for range entries {
		if err := readNumbers(r, &term, &kind, &size); err != nil {
			return nil, err
		}
		l := &raft.Log{Index: lastIndex(req) + 1, Term: term, Type: raft.LogType(kind), Data: make([]byte, size)}
		if _, err := io.ReadFull(r, l.Data); err != nil {
			return nil, err
		}
		req.Entries = append(req.Entries, l)
	}
	return req, nil
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

func readNumbers(r *bufio.Reader, numbers ...*uint64) error {
	b, err := r.Peek(8 * len(numbers))
	if err != nil {
		return err
	}
	for i, n := range numbers {
		*n = binary.BigEndian.Uint64(b[8*i:])
	}
	_, err = r.Discard(len(b))
	return err
}
