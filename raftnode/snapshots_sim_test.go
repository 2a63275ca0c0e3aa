package raftnode

import (
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/raftconf"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The log is compacted by size, and a member that was down for too long catches up from a snapshot.
func TestSimSnapshotsAreTriggeredByLogSize(t *testing.T) {
	runSim(t, 3, func(c *Config) { c.SnapshotBytes = 64 << 10 }, func(s *sim) {
		leader, away := s.leader(), s.followers()[0]
		s.crash(away.ID())
		value := string(make([]byte, 4<<10))
		for i := range 200 {
			require.Nil(t, simPut(leader, strconv.Itoa(i%50), value+strconv.Itoa(i), time.Second))
		}
		time.Sleep(time.Second) // virtual
		d := s.members[leader.ID()].disk
		d.Mu.Lock()
		first, snaps := d.First, len(d.Snaps)
		var bytes int
		for _, e := range d.Entries {
			bytes += len(e.Data)
		}
		d.Mu.Unlock()
		if first != 0 { // 0: a snapshot of the last entry left nothing of the log
			require.Greater(t, first, uint64(100))
		}
		require.GreaterOrEqual(t, snaps, 5)
		require.Less(t, bytes, 600<<10, "of 800 KiB written")
		s.start(away.ID())
		s.converge()
		require.NotEmpty(t, s.members[away.ID()].disk.Snaps)
		for _, id := range s.ids { // all members restart from their disks
			s.crash(id)
		}
		for _, id := range s.ids {
			s.start(id)
		}
		s.converge()
		v, err := simGet(s.leader(), "49", time.Second)
		require.NoError(t, err)
		require.Equal(t, value+"199", v)
	})
}

// logToFile returns a logger, and a function that returns what it has logged.
func logToFile(t *testing.T) (logger *slog.Logger, logged func() string) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	t.Cleanup(func() { file.Close() })
	return slog.New(slog.NewTextHandler(file, nil)), func() string {
		text, err := os.ReadFile(file.Name())
		require.NoError(t, err)
		return string(text)
	}
}

// Both ends log a snapshot that is sent. Attempts to reach a member that is away, and a start from its own snapshot, are not logged as one.
func TestSimSentSnapshotIsLogged(t *testing.T) {
	logger, logged := logToFile(t)
	runSimWith(t, 3, 1, func(c *Config) { c.SnapshotBytes, c.Logger = 4, logger }, func(s *sim) {
		leader, away := s.leader(), s.followers()[0].ID()
		s.converge()
		s.crash(away)
		before := len(logged())
		for range 3 {
			require.Nil(t, simPut(leader, "k", "v", time.Second))
			time.Sleep(time.Second) // virtual: for a snapshot, and attempts to send it
		}
		require.NotContains(t, logged()[before:], "to="+away+" index=")

		s.start(away)
		s.converge()
		time.Sleep(time.Second) // virtual: for the response to reach the leader
		text, index := logged()[before:], strconv.FormatUint(leader.store.Index(), 10)
		require.Regexp(t, `msg="receiving a snapshot[^"]*" node=`+away+` from=`+leader.ID()+` index=`+index+` bytes=[1-9]`, text)
		require.Contains(t, text, `msg="restored the leader's snapshot" node=`+away+` index=`+index+` revision=`)
		require.Regexp(t, `msg="sent a snapshot" node=`+leader.ID()+` to=`+away+` index=`+index+` bytes=[1-9]\d* took=`, text)

		s.crash(away)
		before = len(logged())
		require.Positive(t, s.start(away).Stats().SnapshotsRestored, "the scenario: it starts from the snapshot")
		require.NotContains(t, logged()[before:], "the leader's snapshot")
	})
}

// A member whose log ends with a deposed leader's entries installs a snapshot that ends before they do, and
// continues from it.
func TestSimFollowerInstallsASnapshotThatEndsInsideItsStaleLog(t *testing.T) {
	// Take a snapshot after every entry, and keep no trailing log.
	runSim(t, 3, func(c *Config) { c.SnapshotBytes = 4 }, func(s *sim) {
		old := s.leader()
		require.Nil(t, simPut(old, "k", "v", time.Second))
		s.converge()
		s.isolate(old.ID())
		for range groupcommit.MaxInFlightFar { // entries that are never replicated
			require.True(t, simPut(old, "lost", "x", 5*time.Millisecond).GetUnknown())
		}
		last := old.raft.LastIndex()
		for s.leader() == old {
			time.Sleep(20 * time.Millisecond) // virtual
		}
		next := s.leader()
		time.Sleep(time.Second)    // virtual: for a snapshot of its no-op and term-start entry
		for _, n := range s.up() { // from here on, the member must catch up from entries alone
			n.disk.Postpone()
		}
		d := s.members[next.ID()].disk
		d.Mu.Lock()
		snapshot := d.Snaps[len(d.Snaps)-1].Meta.Index
		kept := d.Last - d.First + 1
		d.Mu.Unlock()
		require.Less(t, snapshot, last, "the scenario: it ends within the log")
		require.LessOrEqual(t, kept, uint64(2), "the scenario: only a snapshot can help")
		s.heal()
		time.Sleep(2 * time.Second) // virtual
		require.NoError(t, old.Err())
		require.Nil(t, simPut(next, "k", "w", 5*time.Second))
		v, err := simGet(old, "k", 5*time.Second)
		require.NoError(t, err)
		require.Equal(t, "w", v)
		for i := range 40 { // past where the old entries were
			require.Nil(t, simPut(old, "k", strconv.Itoa(i), 5*time.Second))
		}
		s.converge()
		_, found, _ := old.store.Get([]byte("lost"))
		require.False(t, found)
		s.crash(old.ID())
		s.start(old.ID())
		s.converge()
	})
}

// A snapshot also supersedes a deposed leader's unreplicated configuration.
func TestSimSnapshotSupersedesAnUncommittedConfiguration(t *testing.T) {
	// Take a snapshot after every entry, and keep no trailing log.
	runSimWith(t, 3, 1, func(c *Config) { c.SnapshotBytes = 4 }, func(s *sim) {
		old := s.leader()
		require.Nil(t, simPut(old, "k", "v", time.Second))
		s.converge()
		s.isolate(old.ID())
		ctx, cancel := within(10 * time.Millisecond)
		defer cancel()
		require.Error(t, s.letIn(ctx, "n4", old, true))
		for range groupcommit.MaxInFlightFar {
			require.True(t, simPut(old, "lost", "x", 5*time.Millisecond).GetUnknown())
		}
		stale, last := old.confs.Known().Newest, old.raft.LastIndex()
		require.True(t, raftconf.HasServer(stale, "n4"), "the scenario: it is in the log")
		for s.leader() == old {
			time.Sleep(20 * time.Millisecond) // virtual
		}
		time.Sleep(time.Second) // virtual: for a snapshot of its no-op and term-start entry
		s.heal()
		time.Sleep(2 * time.Second) // virtual
		require.Positive(t, old.Stats().SnapshotsRestored, "the scenario: it came by a snapshot")
		index, _ := old.logs.SnapshotEnd()
		require.Less(t, index, last, "the scenario: that ended within the log")
		require.False(t, raftconf.HasServer(old.configuration(), "n4"))
		require.Equal(t, old.configuration(), old.confs.Known().Newest)
		s.converge()
	})
}

// A member is not ready from the first byte of the leader's snapshot until it has applied it. Its own snapshots
// do not count.
func TestSimNotReadyWhileASnapshotArrives(t *testing.T) {
	runSim(t, 3, func(*Config) {}, func(s *sim) {
		leader, behind := s.leader(), s.followers()[0]
		s.converge()
		require.NoError(t, behind.snapshot())
		require.Empty(t, behind.Ready(0))
		sink, err := behind.snaps.Create(raft.SnapshotVersionMax, behind.store.Index()+1, leader.Term(), raft.Configuration{}, 0, behind.transport)
		require.NoError(t, err)
		require.NoError(t, sink.Cancel())
		require.Equal(t, []string{"receiving a snapshot from the leader"}, behind.Ready(0))
		s.isolate(behind.ID())
		ctx, cancel := within(20 * time.Millisecond)
		defer cancel()
		_, err = behind.AwaitRead(ctx, ReadOptions{})
		require.ErrorContains(t, err, "timed out while this member was receiving a snapshot")
		s.heal()
		require.Nil(t, simPut(leader, "k", "v", time.Second))
		s.converge()
		require.Empty(t, behind.Ready(0))
	})
}

// A member that catches up from the log is not ready while it lags, even though it has applied all that it has.
func TestSimFollowerIsNotReadyWhileCatchingUpFromTheLog(t *testing.T) {
	runSim(t, 3, func(*Config) {}, func(s *sim) {
		const entries, maxLag = 600, 100
		leader, id := s.leader(), s.followers()[0].ID()
		s.converge()
		s.crash(id)
		for range entries {
			require.Nil(t, simPut(leader, "k", "v", time.Second))
		}
		s.slow(time.Millisecond, 5*time.Millisecond)
		behind := s.start(id)
		for limit := time.Now().Add(time.Minute); len(behind.Ready(maxLag)) > 0; time.Sleep(time.Millisecond) { // virtual
			require.True(t, time.Now().Before(limit), behind.Ready(maxLag))
		}
		require.GreaterOrEqual(t, behind.store.Index()+maxLag, uint64(entries))
		require.Zero(t, behind.snaps.Begun(), "it has caught up by a snapshot")
	})
}

// A few large entries can take many seconds to replay, so their number says little after a start.
func TestSimNotReadyWhileReplayingTheLog(t *testing.T) {
	for _, members := range []int{1, 3} {
		var slow atomic.Bool
		runSim(t, members, func(c *Config) {
			c.onEntry = func(uint64, *trivetpb.Entry) {
				if slow.Load() {
					time.Sleep(100 * time.Millisecond)
				}
			}
		}, func(s *sim) {
			leader := s.leader()
			for range 50 {
				require.Nil(t, simPut(leader, "k", "v", time.Second))
			}
			s.converge()
			written := leader.store.Index()
			s.crash(leader.ID())
			slow.Store(true)
			n := s.start(leader.ID())
			for limit := time.Now().Add(time.Minute); len(n.Ready(0)) > 0; time.Sleep(time.Millisecond) {
				require.True(t, time.Now().Before(limit), n.Ready(0))
			}
			require.GreaterOrEqual(t, n.store.Index(), written)

			require.NotNil(t, simPut(n, "k", "v", 50*time.Millisecond), "the entry is still being applied")
			require.Empty(t, n.Ready(0), "a small lag is normal from then on")
			slow.Store(false)
		})
	}
}

func TestSimReadinessDoesNotFlapAfterAllMembersRestart(t *testing.T) {
	var slow atomic.Bool
	runSimWith(t, 3, 1, func(c *Config) {
		c.onEntry = func(uint64, *trivetpb.Entry) {
			if slow.Load() {
				time.Sleep(20 * time.Millisecond)
			}
		}
	}, func(s *sim) {
		leader, behind := s.leader(), s.followers()[0]
		s.join("n4", leader, true)
		s.converge()
		all := s.up()
		for _, n := range all {
			require.NoError(t, n.snapshot())
		}
		s.crash(behind.ID())
		for range 300 {
			require.Nil(t, simPut(leader, "k", "v", time.Second))
		}
		written := leader.store.Index()
		for _, n := range s.up() {
			s.crash(n.ID())
		}
		slow.Store(true)
		defer slow.Store(false)
		for _, n := range all {
			s.start(n.ID())
		}
		ready := map[*Node]bool{}
		for limit := time.Now().Add(time.Minute); len(ready) < len(all); time.Sleep(5 * time.Millisecond) {
			for _, n := range s.up() {
				if reasons := n.Ready(0); len(reasons) == 0 {
					require.GreaterOrEqual(t, n.store.Index(), written)
					ready[n] = true
				} else {
					require.True(t, !ready[n] && time.Now().Before(limit), reasons)
				}
			}
		}
	})
}

// afterRead is a log that calls a function after each read.
type afterRead struct {
	raft.LogStore
	call func(index uint64)
}

func (a afterRead) GetLog(index uint64, l *raft.Log) error {
	defer a.call(index)
	return a.LogStore.GetLog(index, l)
}

// The leader's log is compacted up to its snapshot's end while it reads the entries for a follower. That follower catches up all the same.
func TestSimFollowerCatchesUpDespiteAConcurrentCompaction(t *testing.T) {
	var hook atomic.Pointer[func(id string, index uint64)]
	hook.Store(new(func(string, uint64) {}))
	configure := func(c *Config) {
		c.storage.Log = afterRead{c.storage.Log, func(index uint64) { (*hook.Load())(c.ID, index) }}
	}
	runSim(t, 3, configure, func(s *sim) {
		s.slow(time.Millisecond, time.Millisecond)
		s.converge()
		leader, away := s.leader(), s.followers()[0].ID()
		s.crash(away)
		for range 5 {
			require.Nil(s.t, simPut(leader, "k", "before", time.Second))
		}
		require.NoError(s.t, leader.raft.Snapshot().Error()) // keeps the log
		end, _ := leader.logs.SnapshotEnd()
		require.Nil(s.t, simPut(leader, "k", "after", time.Second))
		time.Sleep(100 * time.Millisecond) // virtual: until all is synced
		leader.logs.Forget()
		var compacted atomic.Bool
		hook.Store(new(func(id string, index uint64) {
			if id == leader.ID() && index == end-1 && !compacted.Swap(true) {
				assert.NoError(s.t, leader.logs.DeleteRange(1, end))
			}
		}))
		s.start(away)
		s.converge()
		require.True(s.t, compacted.Load(), "the scenario")
	})
}

// slowSnapshots is a snapshot store whose snapshots take a configurable time.
type slowSnapshots struct {
	raft.SnapshotStore
	takes func() time.Duration
}

type slowSink struct {
	raft.SnapshotSink
	end time.Time
}

func (s slowSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, cIndex, t)
	return slowSink{sink, time.Now().Add(s.takes())}, err
}

func (s slowSink) Close() error {
	time.Sleep(time.Until(s.end)) // virtual
	return s.SnapshotSink.Close()
}

// slowNextSnapshot makes the next snapshot that any member begins take the time that is stored in next.
func slowNextSnapshot(next *atomic.Int64) func(*Config) {
	return func(c *Config) {
		c.storage.Snapshots = slowSnapshots{c.storage.Snapshots, func() time.Duration { return time.Duration(next.Swap(0)) }}
	}
}

// A member's own snapshot ends after it has installed the leader's, which is one entry further. So raft remembers the entry before the newest
// snapshot's last. Then the member leads, and the log of a follower ends at that entry.
func TestSimFollowerCatchesUpThoughTheLeadersSnapshotsFinishedOutOfOrder(t *testing.T) {
	var slow atomic.Int64
	runSim(t, 5, slowNextSnapshot(&slow), func(s *sim) {
		s.slow(time.Millisecond, time.Millisecond)
		s.converge()
		time.Sleep(time.Second) // virtual, like the others: until the leader's own entries are written
		leader, next, away := s.leader(), s.followers()[0], s.followers()[1].ID()
		before := next.store.Index()
		s.crash(away)
		s.isolate(next.ID())
		slow.Store(int64(5 * time.Second))
		own := next.raft.Snapshot()
		time.Sleep(150 * time.Millisecond) // until the network has dropped what was in flight
		require.Nil(s.t, simPut(leader, "k", "1", time.Second))
		snapshotAndEmptyLog(s.t, leader)
		s.heal()
		time.Sleep(3 * time.Second)
		installed, _ := next.logs.SnapshotEnd()
		require.Equal(s.t, before+1, installed, "the scenario")
		require.NoError(s.t, own.Error())
		s.converge()
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		require.NoError(s.t, s.leader().transferLeadership(ctx, next.ID()))
		require.Equal(s.t, next.ID(), s.leader().ID(), "the scenario")
		time.Sleep(time.Second) // or the former leader may yet send the entry

		s.start(away)
		s.converge()
	})
}
