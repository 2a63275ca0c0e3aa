package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/raftconf"
)

// A data directory that was replaced by an older copy has forgotten votes and acknowledged entries,
// and must not take part in Raft. It cannot tell by itself, so members witness each other's
// progress. In every handshake each side tells the other what it has seen of it, and the other
// compares that with what it has now. Progress is reported only once it is durable, so a member
// with an intact directory never fails the comparison, however long a message was delayed.
//
// Progress is recorded only from responses: a response proves that the peer passed the comparison,
// so an older copy cannot overwrite the evidence against it. A failed comparison stops a member only
// once it is confirmed (accusations.go).

// errRolledBack is wrapped by the error of a member whose data directory has lost state that it
// once held durably.
var errRolledBack = errors.New("the data directory is an older copy, or has lost synced writes")

const (
	// progressPollInterval is how often a voter polls its peers' progress while entries are being committed.
	progressPollInterval = 250 * time.Millisecond
	// saveInterval is how often a changed ProgressRecord is written to the stable store, unless a save is
	// requested sooner.
	saveInterval = time.Second
	// maxStarts is how many of its own starts a member remembers.
	maxStarts = 256
	// maxSentStarts is how many of its own starts a member lists in a handshake.
	maxSentStarts = 32
)

var keyProgress = []byte("TrivetProgress")

// progressRecord is what a member stores to detect rollbacks: its own starts and committed index, the progress
// that it has seen of each peer, and its accusations and introductions. Changes are made in memory. After Open,
// only keepProgress writes them to the stable store.
type progressRecord struct {
	urgent chan struct{} // requests a save; capacity 1
	// forced requests a save even if nothing has changed. keepProgress closes the received channel once the
	// save has succeeded.
	forced chan chan struct{}
	// starts lists this member's recent process starts for handshakes (Hello.Starts). It is constant after
	// Open.
	starts []*trivetpb.Progress

	mu     sync.Mutex
	stored *trivetpb.ProgressRecord
}

func (record *progressRecord) saveSoon() {
	select {
	case record.urgent <- struct{}{}:
	default:
	}
}

// saveNow asks keepProgress to write the record, and reports whether it was synced before ctx was done.
func (record *progressRecord) saveNow(ctx context.Context) bool {
	saved := make(chan struct{})
	select {
	case record.forced <- saved:
	case <-ctx.Done():
		return false
	}
	select {
	case <-saved:
		return true
	case <-ctx.Done():
		return false
	}
}

// seen returns the latest progress seen of a peer, or nil. The result is never modified.
func (record *progressRecord) seen(id string) *trivetpb.Progress {
	record.mu.Lock()
	defer record.mu.Unlock()
	return record.stored.Peers[id]
}

// observe records the progress that a peer reported in a response.
func (record *progressRecord) observe(id string, p *trivetpb.Progress) {
	if p == nil {
		return
	}
	record.mu.Lock()
	defer record.mu.Unlock()
	old := record.stored.Peers[id]
	if old.GetIncarnation() != p.Incarnation {
		old = nil
	}
	record.stored.Peers[id] = &trivetpb.Progress{
		Incarnation: p.Incarnation, Start: max(p.Start, old.GetStart()), Term: max(p.Term, old.GetTerm()), Index: max(p.Index, old.GetIndex()),
	}
	if old != nil && p.Start > old.Start {
		record.saveSoon()
	}
}

func rolledBack(evidence string) error {
	return fmt.Errorf("%w: %s; if this machine is a clone, destroy it and leave its original alone; otherwise, %s", errRolledBack, evidence, datadir.ReplaceAdvice)
}

// openProgress loads the record, checks the log against it, and records this start.
func (n *Node) openProgress(logEnd uint64) error {
	r := new(trivetpb.ProgressRecord)
	b, err := n.stable.GetOptional(keyProgress)
	if err != nil {
		return err
	}
	if err := r.UnmarshalVT(b); err != nil {
		return fmt.Errorf("%s: decoding %s: %w", n.storage.StableWhere, keyProgress, err)
	}
	if r.Cluster != "" && r.Cluster != n.ClusterID() { // the record predates a recovery, which changed the cluster ID
		r.Reset()
	}
	if r.RolledBack != "" {
		return rolledBack(r.RolledBack)
	}
	snapshot, _ := n.logs.SnapshotEnd()
	last := max(logEnd, snapshot)
	if last < r.Committed {
		return rolledBack(fmt.Sprintf("the log in %s ends at entry %d, but once held committed entry %d", n.logs.Where, last, r.Committed))
	}
	n.logs.Committed = r.Committed

	// A start's ID comes from the wall clock, so that two copies of a directory get different IDs. The clock
	// need not be correct.
	start := uint64(time.Now().UnixNano())
	if len(r.Starts) > 0 {
		end := &trivetpb.Progress{Start: slices.Max(r.Starts), Term: n.stable.CurrentTerm(), Index: last}
		r.Ends = append(r.Ends[max(0, len(r.Ends)+1-maxStarts):], end)
		start = max(start, end.Start+1+start%1e6)
	}
	r.Cluster, r.Starts = n.ClusterID(), append(r.Starts[max(0, len(r.Starts)+1-maxStarts):], start)
	if r.Peers == nil {
		r.Peers = map[string]*trivetpb.Progress{}
	}
	n.progressRecord = &progressRecord{stored: r, urgent: make(chan struct{}, 1), forced: make(chan chan struct{})}
	n.progressRecord.starts = append(slices.Clone(r.Ends[max(0, len(r.Ends)+1-maxSentStarts):]), &trivetpb.Progress{Start: start})
	for _, a := range r.Accusations {
		n.accusations.add(a)
	}
	return n.saveProgress(r)
}

func (n *Node) saveProgress(r *trivetpb.ProgressRecord) error {
	b, err := r.MarshalVT()
	if err != nil {
		return err
	}
	return n.stable.Set(keyProgress, b)
}

// progress returns this member's own progress, for its peers to record. It returns nil before the bootstrap,
// because until then a restart recreates the stores.
func (n *Node) progress() *trivetpb.Progress {
	if n.forming() {
		return nil
	}
	starts := n.progressRecord.stored.Starts // needs no lock: constant after Open
	return &trivetpb.Progress{
		Incarnation: n.storage.Incarnation, Start: starts[len(starts)-1], Term: n.raft.CurrentTerm(), Index: n.logs.DurablyCommitted(),
	}
}

// checkProgress compares the progress that a peer has seen of this member with this member's actual progress.
// If it returns an error, the connection must be closed. Unless the peer is known to be a copy, a mismatch is
// passed to accuse, which pauses this member if the accusation is new.
func (n *Node) checkProgress(id, incarnation string, starts []*trivetpb.Progress, seen *trivetpb.Progress) error {
	missing := n.missingProgress(seen)
	if missing == "" {
		return nil
	}
	err := fmt.Errorf("member %s or member %s runs on a copy of its data directory: %[2]s has seen %[3]s", n.cfg.ID, id, missing)
	if n.isCopy(id, incarnation, starts) {
		n.dispute()
	} else {
		n.accuse(&trivetpb.Accusation{Member: id, Incarnation: incarnation, Seen: seen}, err)
	}
	return err
}

// recordRollback records a confirmed rollback. keepProgress then persists it and stops the member, and the data
// directory can never be started again.
func (n *Node) recordRollback(id, missing string) {
	record := n.progressRecord
	record.mu.Lock()
	defer record.mu.Unlock()
	record.stored.RolledBack = cmp.Or(record.stored.RolledBack, fmt.Sprintf("member %s has seen %s", id, missing))
	record.saveSoon()
}

// isCopy reports whether a peer with the given Hello.Starts lacks progress that this member has seen of it.
func (n *Node) isCopy(id, incarnation string, starts []*trivetpb.Progress) bool {
	seen := n.progressRecord.seen(id)
	if seen == nil || seen.Incarnation != incarnation || len(starts) == 0 {
		return false
	}
	i := slices.IndexFunc(starts, func(s *trivetpb.Progress) bool { return s.Start == seen.Start })
	if i < 0 {
		return seen.Start > starts[0].Start
	}
	return i < len(starts)-1 && (seen.Index > starts[i].Index || seen.Term > starts[i].Term)
}

// missingProgress describes the progress that a peer has seen of this member, but that this data directory
// lacks. It returns "" if nothing is missing.
func (n *Node) missingProgress(seen *trivetpb.Progress) string {
	if seen.GetIncarnation() != n.storage.Incarnation {
		return ""
	}
	starts := n.progressRecord.stored.Starts
	snapshot, _ := n.logs.SnapshotEnd() // raft counts a received snapshot only after applying it
	last, term := max(n.raft.LastIndex(), snapshot), n.raft.CurrentTerm()
	for _, end := range n.progressRecord.stored.Ends { // needs no lock: constant after Open
		if end.Start == seen.Start { // progress after a restart must not hide what was lost before it
			last, term = end.Index, end.Term
		}
	}
	switch {
	case seen.Index > last:
		return fmt.Sprintf("it with committed entry %d, but its log ended at entry %d", seen.Index, last)
	case seen.Term > term:
		return fmt.Sprintf("it in term %d, but it had only reached term %d", seen.Term, term)
	case !slices.Contains(starts, seen.Start) && (len(starts) < maxStarts || seen.Start > starts[0]):
		return fmt.Sprintf("a start at %s of which it has no record", time.Unix(0, int64(seen.Start)).UTC().Format(time.RFC3339))
	}
	return ""
}

// keepProgress writes the ProgressRecord to the stable store when it has changed or saveNow asks for it. It
// saves the last changes when the member stops, unless the member has failed.
func (n *Node) keepProgress() {
	tick := time.NewTicker(saveInterval)
	defer tick.Stop()
	var saved *trivetpb.ProgressRecord
	for stopped := false; !stopped; {
		var forced chan struct{}
		select {
		case <-tick.C:
		case <-n.progressRecord.urgent:
		case forced = <-n.progressRecord.forced:
		case <-n.ctx.Done():
			stopped = true
		}
		if n.Err() != nil {
			return
		}
		r := n.progressToSave()
		if forced == nil && proto.Equal(r, saved) {
			continue
		}
		if err := n.saveProgress(r); err != nil {
			n.fail(err)
		} else if saved = r; r.RolledBack != "" {
			n.fail(rolledBack(r.RolledBack))
		} else if forced != nil {
			close(forced)
		}
	}
}

// progressToSave brings the record up to date and returns a copy.
func (n *Node) progressToSave() *trivetpb.ProgressRecord {
	k, committed := n.confs.Known(), n.logs.DurablyCommitted()
	// Accusations of a fork are not persisted: the directory is intact, and each handshake checks for a fork
	// again.
	accusations := slices.DeleteFunc(n.accusations.list(), func(a *trivetpb.Accusation) bool { return a.Fork != nil })
	record := n.progressRecord
	record.mu.Lock()
	defer record.mu.Unlock()
	record.stored.Accusations = accusations
	record.stored.Cluster, record.stored.Committed = n.ClusterID(), max(committed, record.stored.Committed)
	maps.DeleteFunc(record.stored.Peers, func(id string, _ *trivetpb.Progress) bool {
		return !raftconf.HasServer(k.Newest, id) && !raftconf.HasServer(k.Certain, id)
	})
	return proto.CloneOf(record.stored)
}

// pollPeerProgress makes a voter poll the peers whose recorded progress is behind its own applied index. That
// detects a rollback to a copy taken while the peer was running, which its list of starts alone would not
// reveal.
func (n *Node) pollPeerProgress() {
	tick := time.NewTicker(progressPollInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-n.ctx.Done():
			return
		}
		if self, ok := raftconf.ServerOf(n.configuration(), n.cfg.ID); !ok || self.Suffrage != raft.Voter {
			continue
		}
		for _, id := range n.others() {
			if n.failover.Connected(id) && n.progressRecord.seen(id).GetIndex() < n.store.Index() {
				n.spawn(func() { // an unresponsive peer must not delay the others
					ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Timing.RPC)
					defer cancel()
					n.progressRecord.observe(id, n.askMember(ctx, id).GetProgress())
				})
			}
		}
	}
}
