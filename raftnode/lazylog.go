package raftnode

import (
	"fmt"
	"runtime"

	"github.com/hashicorp/raft"
)

// lazyLog returns the log for raft, which omits the data of large entries (raftstore/lazy.go).
func (n *Node) lazyLog() raft.LogStore {
	return n.logs.Lazy(func() uint64 {
		if !n.running() {
			return 0
		}
		return n.raft.AppliedIndex()
	}, n.ctx.Done())
}

// loadEntry returns a committed entry with its data. If the data cannot be read, it stops the member and the
// calling goroutine.
func (n *Node) loadEntry(l *raft.Log) *raft.Log {
	whole, err := n.logs.Load(l)
	if err != nil {
		n.fail(fmt.Errorf("reading committed log entry %d: %w", l.Index, err))
		runtime.Goexit() // raft must not continue; see raftstore.Log.abandon
	}
	return whole
}
