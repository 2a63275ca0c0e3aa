package transport

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// raft lets a member campaign only if it is a voter in its latest configuration, even an uncommitted one. If a
// voter alone received its own removal or demotion, it would neither campaign nor, having the longest log,
// grant its vote, yet the other voters may need it for a quorum. So it is sent that entry only once the entry
// is committed. Its acknowledgment no longer counts, so this cannot delay a commit.

// withhold truncates a request before an uncommitted entry that removes or demotes the recipient. If no entry
// would be left, it first waits briefly for the commit, because raft repeats the request at once.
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
