package raftnode

import (
	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/recovery"
)

// nameEntryInPanic must be deferred while an entry is applied. The process still ends, because the state is
// half changed, and skipping the entry could drop an acknowledged write. The entry is named in the panic
// itself, since a log line might not be flushed.
func nameEntryInPanic(l *raft.Log) {
	if cause := recover(); cause != nil {
		panic(recovery.PanicError(l, cause))
	}
}
