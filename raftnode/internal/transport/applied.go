package transport

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"trivet/internal/mutant"
)

// A follower may be sent what it has applied already: its answer was lost, or a request that the leader had given up arrives after all.
// raft copes only with entries that are still in the log.
//
//   - It refuses entries if it has compacted the one before them. The leader then goes back ever further, and sends its snapshot.
//   - It installs any snapshot, also one that is older than its state. Reads then miss acknowledged writes, and raft panics with
//     "log not found" if the entries to apply again are compacted.
//
// So both are acknowledged, and left out. What the leader knows as committed and this member has applied is the same (State Machine
// Safety, figure 3 of the Raft paper), and to acknowledge it commits nothing new.

// skipCompacted takes the entries that the newest snapshot covers out of a request, if the log does not go back far enough to compare them.
func (t *Transport) skipCompacted(req *raft.AppendEntriesRequest) {
	index, term := t.log.SnapshotEnd()
	if req.PrevLogEntry >= index || len(req.Entries) == 0 || mutant.On("resent-compacted") {
		return
	}
	if first, err := t.log.FirstIndex(); err != nil || first != 0 && first <= max(req.PrevLogEntry, 1) {
		return
	}
	covered := min(index-req.PrevLogEntry, uint64(len(req.Entries)))
	switch last := req.Entries[covered-1]; {
	case last.Index == index && last.Term == term: // by Log Matching, those before it are the snapshot's too
		req.PrevLogEntry, req.PrevLogTerm, req.Entries = index, term, req.Entries[covered:]
	case last.Index < index && last.Index <= req.LeaderCommitIndex: // raft has only the term to judge
		req.PrevLogEntry, req.PrevLogTerm, req.Entries, req.LeaderCommitIndex = 0, 0, nil, 0
	}
}

// errApplied ends the installation of a snapshot before anything has changed.
var errApplied = errors.New("it is not needed: this member has applied all of it")

// receiveSnapshot has raft install a leader's snapshot, unless this member is that far. It returns once it has answered, or the transport is closed.
func (t *Transport) receiveSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	if t.awaitBegin() != nil {
		return
	}
	reply := make(chan raft.RPCResponse, 1)
	select {
	case t.Out <- raft.RPC{Command: req, Reader: &arrivingSnapshot{t: t, req: req, data: rpc.Reader}, RespChan: reply}:
	case <-t.Stop:
		return
	}
	select {
	case answer := <-reply:
		if errors.Is(answer.Error, errApplied) { // raft reads a snapshot only after it has accepted the term
			answer.Response.(*raft.InstallSnapshotResponse).Success, answer.Error = true, nil
		}
		rpc.Respond(answer.Response, answer.Error)
	case <-t.Stop:
	}
}

// arrivingSnapshot is the data of a leader's snapshot. Whether it is needed is decided in the first Read, because that runs in raft's
// main goroutine: no other message can take the member further between the decision and the installation.
type arrivingSnapshot struct {
	t       *Transport
	req     *raft.InstallSnapshotRequest
	data    io.Reader
	decided bool
}

func (s *arrivingSnapshot) Read(p []byte) (int, error) {
	if !s.decided {
		s.decided = true
		if err := s.decide(); err != nil {
			return 0, err
		}
	}
	return s.data.Read(p)
}

// decide returns nil if the snapshot is to be installed.
func (s *arrivingSnapshot) decide() error {
	t, req := s.t, s.req
	if req.LastLogIndex > t.applied() || mutant.On("late-snapshot") {
		t.logger.Info("receiving a snapshot: the leader's log does not go back far enough", "from", string(req.ID), "index", req.LastLogIndex, "bytes", req.Size)
		return nil
	}
	if _, err := io.Copy(io.Discard, s.data); err != nil { // the connection's next request comes behind it
		return err
	}
	if err := t.log.ConfirmApplied(req.LastLogIndex, req.LastLogTerm); err != nil {
		return err
	}
	return errApplied
}
