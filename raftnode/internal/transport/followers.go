package transport

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/raftconf"
)

// followers records the progress of replication to each follower. It guides heartbeats, campaigns, readiness,
// compaction and the size of requests, but no commit depends on it.
type followers struct {
	mu   sync.Mutex
	term uint64
	by   map[raft.ServerID]*follower // the followers' records in term
}

type follower struct {
	// heard is when the request in flight began or last made progress; zero if there is none.
	heard time.Time
	// err is why the last attempt failed. It is cleared when the follower responds to entries, or when a
	// snapshot transfer begins. Heartbeats do not affect it.
	err error
	// base is the index of the last entry that the follower has, or is receiving in a snapshot; 0 if unknown.
	// After the follower rejects a request, it is only an estimate.
	base uint64
	// withheld is when a heartbeat was last withheld from the follower (see unreachable).
	withheld time.Time
	// matched is set if the follower accepted the last request other than a heartbeat or a snapshot.
	matched bool
}

// update calls f with a follower's record, unless a later term has begun.
func (fs *followers) update(id raft.ServerID, term uint64, f func(*follower)) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if term < fs.term {
		return
	}
	if term > fs.term || fs.by == nil {
		fs.term, fs.by = term, map[raft.ServerID]*follower{}
	}
	if fs.by[id] == nil {
		fs.by[id] = new(follower)
	}
	f(fs.by[id])
}

func (fs *followers) get(id raft.ServerID, term uint64) (copied follower) {
	fs.update(id, term, func(f *follower) { copied = *f })
	return copied
}

var errNoProgress = errors.New("the request makes no progress; the network may be dropping large packets")

// unreachable returns an error if entries have not reached a follower for longer than the timeout. Heartbeats
// are small and have their own connection, so they may still arrive. They must then be withheld, or a leader
// that can commit nothing would remain leader, and a follower that receives nothing would remain ready.
func (t *Transport) unreachable(id raft.ServerID, term uint64) error {
	f := t.followers.get(id, term)
	if f.heard.IsZero() || time.Since(f.heard) <= t.appends.timeout+t.appends.timeout/4 { // the extra quarter leaves time to replace one bad connection
		return nil
	}
	t.followers.update(id, term, func(f *follower) { f.withheld = time.Now() })
	return fmt.Errorf("no entry has reached it for %v: %w", time.Since(f.heard).Round(time.Second), cmp.Or(f.err, errNoProgress))
}

// failedAsLeader reports whether this member, as leader, has just failed to get entries to a majority of the
// voters. It must not campaign then: its log is the longest, so it would probably win the election that its own
// failure has caused.
func (t *Transport) failedAsLeader() bool {
	configuration := t.Configuration.Load()
	if configuration == nil {
		return false
	}
	voters, unreached := raftconf.Voters((*configuration)()), 0
	t.followers.mu.Lock()
	defer t.followers.mu.Unlock()
	for _, id := range voters {
		if f := t.followers.by[raft.ServerID(id)]; f != nil && time.Since(f.withheld) < t.appends.timeout {
			unreached++
		}
	}
	return unreached > len(voters)/2
}

// ReachesNoQuorum reports whether this member's entries are stalled at so many voters that the others cannot form
// a quorum. A follower counts as stalled after half of the timeout without progress, so that a load balancer drops
// the leader before it steps down. It still counts for one timeout after a heartbeat was withheld from it, because a
// former leader receives its successor's heartbeats even if entries do not reach it either.
func (t *Transport) ReachesNoQuorum() bool {
	configuration := t.Configuration.Load()
	if configuration == nil {
		return false
	}
	voters, stalled := raftconf.Voters((*configuration)()), 0
	for _, id := range voters {
		if t.stalled(id) {
			stalled++
		}
	}
	return stalled > 0 && len(voters)-stalled <= len(voters)/2
}

// stalled reports whether a follower counts for ReachesNoQuorum, by its record of the last term that this member led.
func (t *Transport) stalled(id string) bool {
	limit := t.appends.timeout / 2
	if t.Patience != nil {
		limit = max(limit, t.Patience(id)) // an overload delays progress notices as much as heartbeats
	}
	t.followers.mu.Lock()
	defer t.followers.mu.Unlock()
	f := t.followers.by[raft.ServerID(id)]
	return f != nil && (!f.heard.IsZero() && time.Since(f.heard) > limit || time.Since(f.withheld) < t.appends.timeout)
}

// Abdicate gives up leadership of a term without choosing a successor. The member sends no more heartbeats or
// entries in that term, so it loses its lease, and the followers elect another leader. This works even if the
// disk, raft's main goroutine or the network is stuck.
func (t *Transport) Abdicate(term uint64) {
	if term != 0 {
		t.abdicated.Store(term)
	}
}

var errAbdicated = errors.New("this member is giving up leadership")

// Needed returns, for each responsive follower in a term, the index of the last entry that it has or is
// receiving, from which replication continues.
func (t *Transport) Needed(term uint64) (indexes []uint64) {
	t.followers.mu.Lock()
	defer t.followers.mu.Unlock()
	for id, f := range t.followers.by {
		if f.base != 0 && t.followers.term == term && t.isMember(id) {
			indexes = append(indexes, f.base)
		}
	}
	return indexes
}

// call is the record of one request to a follower, with all its attempts.
type call struct {
	t     *Transport
	id    raft.ServerID
	term  uint64
	began time.Time
}

func (t *Transport) begin(id raft.ServerID, term uint64) call {
	r := call{t, id, term, time.Now()}
	r.update(func(f *follower) { f.heard = r.began })
	return r
}

func (r call) update(f func(*follower)) { r.t.followers.update(r.id, r.term, f) }

// wanted reports whether this member still leads the term, and the follower is still a member.
func (r call) wanted() bool { return (*r.t.leads.Load())() == r.term && r.t.isMember(r.id) }

// pause waits between two attempts, and reports whether to make another.
func (r call) pause() bool {
	if !r.wanted() {
		return false
	}
	select {
	case <-time.After(resendPause):
		return true
	case <-r.t.portStop:
		return false
	}
}

func (t *Transport) isMember(id raft.ServerID) bool {
	configuration := t.Configuration.Load()
	return configuration == nil || raftconf.HasServer((*configuration)(), string(id))
}

var errNotWanted = errors.New("the term has ended, or the member was removed")

// advanced records that the follower has reported progress. It returns an error to end a long request that is
// no longer wanted.
func (r call) advanced() error {
	if time.Since(r.began) >= r.t.appends.timeout && !r.wanted() {
		return errNotWanted
	}
	r.update(func(f *follower) { f.heard = time.Now() })
	return nil
}

func (r call) failed(err error) {
	r.update(func(f *follower) { f.err, f.base, f.matched = err, 0, false })
}

func (r call) responded(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	base := req.PrevLogEntry + uint64(len(req.Entries))
	if !resp.Success {
		base = min(req.PrevLogEntry, resp.LastLog)
	}
	r.update(func(f *follower) { *f = follower{base: base, matched: resp.Success} })
}

func (r call) end() { r.update(func(f *follower) { f.heard = time.Time{} }) }
