package raftnode

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/raftconf"
)

// Under load, the next entry repairs a member's log within a millisecond, and a new leader soon passes a
// deposed one's entries. So TestSimSearch rarely sees a snapshot in the middle of a stale log, or a member that
// stays in that state. Here writes are rare, and everything is checked after each fault.

// Random steps on a cluster with few writes, over each kind of disk in turn. Over files, every other run ends with a recovery of each member.
func TestSimMostlyIdleClusterStaysConsistentUnderRandomFaults(t *testing.T) {
	longtest.Skip(t)
	first, seeds := simSeeds(t, 6)
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			members, dir := []int{3, 3, 3, 5, 5}[seed%5], t.TempDir()
			var slow atomic.Int64
			change, logStore := slowNextSnapshot(&slow), []string{"", LogStoreWAL, LogStoreBoltDB}[seed%3]
			if logStore != "" {
				change = onFiles(dir, logStore, nil)
			}
			runSimWith(t, members, 1, change, func(s *sim) {
				q := &quiet{sim: s, rnd: newRandom(int64(seed)), slowSnapshot: &slow, logged: map[uint64]loggedEntry{}}
				defer q.delivering.Wait()
				s.slow(300*time.Microsecond, 200*time.Microsecond)
				s.add(s.leader())
				s.converge()
				for range 30 + q.rnd.Intn(60) {
					q.step()
					q.audit()
				}
				if logStore != "" && seed%2 == 0 {
					q.recoverEach(dir)
					return
				}
				q.mend()
				s.converge()
				q.audit()
				s.checkCounter()
				for _, n := range s.up() {
					stored, _, _ := n.confs.Now()
					require.Equal(s.t, s.leader().configuration(), n.configuration(), "what raft goes by at %s", n.ID())
					require.Equal(s.t, s.leader().configuration(), stored, "what the node goes by at %s", n.ID())
				}
			})
		})
	}
}

type quiet struct {
	*sim
	rnd *random
	// held are the requests that the network has yet to deliver.
	held       []func(to *Node)
	delivering sync.WaitGroup
	// slowSnapshot is for slowNextSnapshot; on files, snapshots take no time.
	slowSnapshot *atomic.Int64
	// logged has each entry that ReadLog has returned on any member.
	logged map[uint64]loggedEntry
}

type loggedEntry struct {
	at       int64
	command  bool
	checksum uint32
}

// anyone returns a member that runs.
func (q *quiet) anyone() *Node {
	up := q.up()
	return up[q.rnd.Intn(len(up))]
}

// leading returns the member that leads the latest term, or anyone.
func (q *quiet) leading() *Node {
	best := q.anyone()
	for _, n := range q.up() {
		if n.leads() > best.leads() {
			best = n
		}
	}
	return best
}

// pause is mostly short, and sometimes outlasts an election.
func (q *quiet) pause() {
	time.Sleep(time.Duration(q.rnd.Intn(1500)>>(3*q.rnd.Intn(4))) * time.Millisecond) // virtual
}

func (q *quiet) mend() {
	q.heal()
	for _, id := range q.first {
		if q.node(id) == nil {
			q.start(id)
		}
	}
}

func (q *quiet) step() {
	switch q.rnd.Intn(13) {
	case 0, 1:
		q.add(q.leading())
	case 2:
		q.depose()
	case 3, 4:
		q.compact(q.leading())
	case 5:
		q.compact(q.anyone())
	case 6:
		if len(q.up()) > 1 {
			q.crash(q.anyone().ID())
		}
	case 7:
		q.isolate(q.anyone().ID())
	case 8, 9:
		q.mend()
	case 10:
		id := q.anyone().ID()
		q.crash(id)
		q.start(id)
	case 11:
		q.read(q.anyone())
	case 12:
		q.reconfigure(q.leading())
	}
	from := q.leading()
	if request := heldRequest(from, q.rnd); request != nil {
		q.held = append(q.held, func(to *Node) {
			if via := q.node(from.ID()); via != nil && via != to {
				request(via, to)
			}
		})
	}
	for range min(len(q.held), q.rnd.Intn(3)) {
		deliver, to := q.held[len(q.held)-1-q.rnd.Intn(len(q.held))>>q.rnd.Intn(5)], q.anyone()
		q.delivering.Go(func() { deliver(to) })
	}
	q.pause()
}

// depose leaves the leader, and perhaps a follower, with entries that are never committed. It may crash, and
// then receives nothing from the next leader.
func (q *quiet) depose() {
	q.mend()
	old := q.leader()
	cutOff := []string{old.ID()}
	if len(q.first) > 3 && q.rnd.Intn(2) == 0 {
		cutOff = append(cutOff, q.anyone().ID())
	}
	q.isolate(cutOff...)
	simPut(old, "unacknowledged", "x", time.Millisecond)
	change := q.rnd.Intn(80)
	for i := range q.rnd.Intn(40) {
		if old.raft.Barrier(0); i == change {
			q.reconfigure(old)
		}
	}
	time.Sleep(20 * time.Millisecond) // virtual: until they are written
	if q.rnd.Intn(2) == 0 {
		for _, id := range cutOff {
			q.crash(id)
		}
		q.heal()
	}
	time.Sleep(time.Second) // virtual: for an election
}

// reconfigure has a leader add or remove a nonvoter that never runs.
func (q *quiet) reconfigure(n *Node) {
	id := q.ids[len(q.first)]
	if raftconf.HasServer(n.configuration(), id) {
		n.raft.RemoveServer(raft.ServerID(id), 0, time.Millisecond)
	} else {
		n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(memnet.Addr(id)), 0, time.Millisecond)
	}
}

// compact makes a member take a snapshot and keep up to two entries. Some snapshots are slow enough to overlap
// the next steps.
func (q *quiet) compact(n *Node) {
	config := n.raft.ReloadableConfig()
	config.TrailingLogs = uint64(q.rnd.Intn(3))
	require.NoError(q.t, n.raft.ReloadConfig(config))
	if q.rnd.Intn(3) == 0 {
		q.slowSnapshot.Store(int64(q.rnd.Intn(5000)) * int64(time.Millisecond))
		n.raft.Snapshot()
		return
	}
	_ = n.raft.Snapshot().Error() // there may be nothing new
}

// read checks that a linearizable read, if it succeeds, has all acknowledged additions.
func (q *quiet) read(n *Node) {
	if value, err := simGet(n, "counter", 100*time.Millisecond); err == nil {
		counter, err := strconv.ParseInt(cmp.Or(value, "0"), 10, 64)
		require.NoError(q.t, err)
		require.GreaterOrEqual(q.t, counter, q.added, "read at %s", n.ID())
	}
}

// audit checks that no member has stopped, and that all return the same log, as far as they have it.
func (q *quiet) audit() {
	for _, n := range q.up() {
		require.NoError(q.t, n.Err(), "member %s", n.ID())
		for index := n.store.Index(); index > 0; index-- {
			_, err := n.ReadLog(index, func(e LogEntry) bool {
				got := loggedEntry{e.At.UnixNano(), e.Command, crc32.ChecksumIEEE(e.Data)}
				if before, ok := q.logged[index]; ok && index > 1 { // each member writes its own first entry
					require.Equal(q.t, before, got, "entry %d at %s", index, n.ID())
				}
				q.logged[index] = got
				return false
			})
			if err != nil {
				require.ErrorIs(q.t, err, ErrLogGone, "entry %d at %s", index, n.ID())
			}
		}
	}
}

// recoverEach recovers each member as its own cluster, which must accept writes and hold all that the member
// had applied.
func (q *quiet) recoverEach(dir string) {
	applied := map[string]uint64{}
	for _, n := range q.up() {
		applied[n.ID()] = n.store.Revision()
		require.NoError(q.t, n.logs.AwaitSynced(n.store.Index()))
	}
	for _, id := range q.first {
		q.crash(id)
	}
	q.heal()
	time.Sleep(time.Millisecond) // virtual: the name of a snapshot has the time
	for _, id := range q.first {
		_, err := Recover(filepath.Join(dir, id), []Peer{{ID: id, Addr: memnet.Addr(id)}}, testLog(q.t), func(Recovery) error { return nil })
		require.NoError(q.t, err)
		n := q.restartRecovered(id)
		_, err = simGet(n, "counter", 5*time.Second)
		require.NoError(q.t, err, "at %s", id)
		require.GreaterOrEqual(q.t, n.store.Revision(), applied[id])
		require.Nil(q.t, simPut(n, "k", "v", time.Second))
		q.crash(id)
	}
}
