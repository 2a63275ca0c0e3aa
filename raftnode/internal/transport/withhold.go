package transport

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// raft lets only a voter of its latest configuration campaign, even if that is uncommitted. A voter that alone received
// its removal or demotion would neither campaign nor, with the longest log, vote, and the others may need it for a quorum.
// So it gets that entry only once it is committed. Its acknowledgment no longer counts, so this cannot delay a commit.

// withhold ends a request before such an entry. If nothing would be left, it first waits briefly for the commit,
// because raft repeats the request at once.
func (t *Transport) withhold(id raft.ServerID, req *raft.AppendEntriesRequest) {
	if t.MayTakeVote == nil {
		return
	}
	withheld := func(l *raft.Log) bool { return l.Type == raft.LogConfiguration && t.MayTakeVote(l, string(id)) }
	at := slices.IndexFunc(req.Entries, withheld)
	for waited := time.Duration(0); at == 0 && waited < resendPause; waited += time.Millisecond {
		time.Sleep(time.Millisecond)
		at = slices.IndexFunc(req.Entries, withheld)
	}
	if at >= 0 {
		req.Entries = req.Entries[:at]
	}
}
