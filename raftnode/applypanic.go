package raftnode

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// nameEntryInPanic must be deferred while an entry is applied. The process still ends, because the state is
// half changed, and skipping the entry could drop an acknowledged write. The entry is named in the panic
// itself, since a log line might not be flushed.
func nameEntryInPanic(l *raft.Log) {
	if cause := recover(); cause != nil {
		panic(panicAt(l, cause))
	}
}

func panicAt(l *raft.Log, cause any) error {
	return fmt.Errorf("panic while applying log entry %d of term %d: %v; if every member stops at this entry, see trivet recover --stop-before %[1]d",
		l.Index, l.Term, cause)
}
