package raftnode

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/raftstore"
)

// ErrLogGone is returned by ReadLog if the entry has been compacted. Another member may still have
// it.
var ErrLogGone = raftstore.ErrGone

// LogEntry is a log entry that this member has applied.
type LogEntry struct {
	Index uint64
	// At is the leader's wall-clock time when it appended the entry, or zero if unknown. It can
	// decrease across leader changes.
	At time.Time
	// Command reports whether Data is an encoded trivetpb.Entry. Other entries are internal to Raft.
	Command bool
	// Data is shared with the log, and must not be modified.
	Data []byte
}

// ReadLog calls visit for each applied entry in order, starting at index, until visit returns
// false. It returns the index after the last entry visited. No lock is held during visit.
//
// The error is ErrLogGone or a read error, possibly after some entries were visited.
func (n *Node) ReadLog(index uint64, visit func(LogEntry) bool) (next uint64, err error) {
	for index <= n.store.Index() {
		var l raft.Log
		if err := n.logs.Read(index, &l); err != nil {
			return index, err
		}
		index++
		if !visit(LogEntry{Index: l.Index, At: l.AppendedAt, Command: l.Type == raft.LogCommand, Data: l.Data}) {
			break
		}
	}
	return index, nil
}

// AwaitApplied waits until this member has applied the entry. It fails if ctx is done or the member stops.
func (n *Node) AwaitApplied(ctx context.Context, index uint64) error {
	return n.reads.AwaitIndex(ctx, index)
}
