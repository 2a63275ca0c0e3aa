package raftnode

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/raftstore"
)

// ErrLogGone is what ReadLog returns if the entry is not in this member's log any more, because a snapshot has
// taken its place. Another member may still have it.
var ErrLogGone = raftstore.ErrGone

// LogEntry is an entry of the log that this member has applied.
type LogEntry struct {
	Index uint64
	// At is when the leader appended the entry, by its wall clock. The clocks of two leaders may differ, so it
	// may be earlier than that of the entry before. Zero if it is not known.
	At time.Time
	// Command says that the entry is for the state machine, and Data an encoded trivetpb.Entry. Any other
	// entry is Raft's own.
	Command bool
	// Data belongs to the log, and must not be changed.
	Data []byte
}

// ReadLog calls visit with the entries that this member has applied, in order, from index on. It ends with the last
// of them, or when visit returns false, and returns the index after the last one visited. No lock is held while
// visit runs, so it may take its time.
//
// The error is ErrLogGone, or why the log cannot be read. visit may have been called before.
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

// AwaitApplied returns once this member has applied the entry, or with an error when ctx ends or the member stops.
func (n *Node) AwaitApplied(ctx context.Context, index uint64) error {
	return n.appliedIndex.wait(ctx, n.ctx.Done(), index)
}
