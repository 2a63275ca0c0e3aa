package raftnode

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// An abandoned request may still arrive, even after its connection was closed. The simulated network drops
// those, so stragglers injects some.

// stragglers delivers requests that a leader could have sent up to three seconds earlier, until ctx is done.
func (s *sim) stragglers(ctx context.Context, seed int64) *sync.WaitGroup {
	var wg sync.WaitGroup
	rnd := newRandom(seed)
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Duration(rnd.Intn(500)) * time.Millisecond) { // virtual
			for _, from := range s.up() {
				deliver := heldRequest(from, rnd)
				to, delay := s.ids[rnd.Intn(len(s.ids))], time.Duration(rnd.Intn(3000)>>rnd.Intn(8))*time.Millisecond
				if deliver == nil || to == from.ID() {
					continue
				}
				wg.Go(func() {
					time.Sleep(delay) // virtual
					if n := s.node(to); n != nil && ctx.Err() == nil {
						deliver(from, n)
					}
				})
			}
		}
	})
	return &wg
}

// heldRequest returns a function that delivers a request which a member could send now, or nil if it does not
// lead. via is that member at the time of delivery, perhaps after a restart.
func heldRequest(from *Node, rnd *random) (deliver func(via, to *Node)) {
	term := from.leads()
	if term == 0 {
		return nil
	}
	if rnd.Intn(2) == 0 {
		if held, err := newestSnapshot(from, term); err == nil {
			deliver = func(via, to *Node) { _, _ = (&heldSnapshot{via, held.request, held.state}).deliver(to) }
		}
	} else if request, err := someEntries(from, term, rnd); err == nil {
		deliver = func(via, to *Node) { _, _ = sendEntries(via, to, request) }
	}
	if from.leads() != term { // what was read may be another leader's
		return nil
	}
	return deliver
}

func headerOf(n *Node) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.ID()), Addr: []byte(n.ID())}
}

// someEntries returns a request with up to 64 entries from near the end of a leader's log.
func someEntries(leader *Node, term uint64, rnd *random) (*raft.AppendEntriesRequest, error) {
	last := leader.raft.LastIndex()
	request := &raft.AppendEntriesRequest{
		RPCHeader: headerOf(leader), Term: term, PrevLogEntry: last - min(last, uint64(rnd.Intn(64))), LeaderCommitIndex: leader.raft.CommitIndex(),
	}
	last = min(last, request.PrevLogEntry+uint64(rnd.Intn(64)))
	var entries []*raft.Log
	for index := request.PrevLogEntry; index <= last; index++ {
		entry := new(raft.Log)
		if err := leader.logs.Read(index, entry); err != nil {
			return nil, err
		}
		entries = append(entries, entry)
	}
	request.PrevLogTerm, request.Entries = entries[0].Term, entries[1:]
	return request, nil
}

// heldSnapshot is a leader's request to install its snapshot, which the network delivers when the test says so.
type heldSnapshot struct {
	from    *Node
	request raft.InstallSnapshotRequest
	state   []byte
}

func newestSnapshot(leader *Node, term uint64) (*heldSnapshot, error) {
	newest, err := leader.snaps.List()
	if err != nil || len(newest) == 0 {
		return nil, errors.Join(errors.New("no snapshot"), err)
	}
	meta, file, err := leader.snaps.Open(newest[0].ID)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	state, err := io.ReadAll(file)
	return &heldSnapshot{from: leader, state: state, request: raft.InstallSnapshotRequest{
		RPCHeader: headerOf(leader), SnapshotVersion: meta.Version, Term: term, LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex, Size: meta.Size,
	}}, err
}

func (h *heldSnapshot) deliver(to *Node) (response raft.InstallSnapshotResponse, err error) {
	err = h.from.transport.InstallSnapshot(raft.ServerID(to.ID()), "", &h.request, &response, bytes.NewReader(h.state))
	return response, err
}
