package raftnode

import (
	"fmt"
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/readindex"
)

// Soon after the last write, stale reads see it on every follower that follows closely, even without waiters.
// That costs one poll per follower.
func TestSimIdleFollowersPollOnceForTheCommitOfTheLastWrite(t *testing.T) {
	for _, voters := range []int{3, 5} {
		t.Run(fmt.Sprint(voters, " voters and a replica"), func(t *testing.T) {
			runSimWith(t, voters, 1, nil, func(s *sim) {
				leader := s.leader()
				s.join(s.ids[voters], leader, true)
				time.Sleep(time.Second) // virtual: idle
				followers := followClosely(s.followers())
				require.Len(t, followers, voters)
				for i := range 20 {
					asked := asksOf(followers)
					require.Nil(t, simPut(leader, "k", strconv.Itoa(i), time.Second))
					time.Sleep(readindex.QuietPause + 2*time.Millisecond) // virtual
					for _, f := range followers {
						require.Equal(t, leader.store.Revision(), f.store.Revision(), f.ID())
					}
					time.Sleep(200 * time.Millisecond) // virtual
					require.LessOrEqual(t, asksOf(followers)-asked, uint64(len(followers)))
				}
			})
		})
	}
}

// Under steady writes, each entry carries the previous one's commit, so no follower polls, however slow the
// disks are.
func TestSimBusyFollowersDoNotPollForCommits(t *testing.T) {
	for _, sync := range []time.Duration{0, 2 * readindex.QuietPause} {
		runSim(t, 3, nil, func(s *sim) {
			leader, followers := s.leader(), followClosely(s.followers())
			s.slow(sync, 100*time.Microsecond)
			time.Sleep(time.Second) // virtual: idle
			asked := asksOf(followers)
			for i := range 100 {
				require.Nil(t, simPut(leader, "k", strconv.Itoa(i), time.Second))
				time.Sleep(readindex.QuietPause / 2) // virtual
			}
			require.Equal(t, asked, asksOf(followers), "a sync takes %v", sync)
		})
	}
}

// While its watches pause, a follower polls only after the last of many writes. Waiting for a revision is
// unaffected.
func TestSimFollowerDefersCommitPollsWhileWatchesBuffer(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, f := s.leader(), s.followers()[:1]
		w, err := f[0].store.Watch(nil, 0)
		require.NoError(t, err)
		defer w.Close()
		const writes = 20
		asks := func(pause time.Duration) int {
			time.Sleep(time.Second) // virtual: idle
			asked := asksOf(f)
			for i := range writes {
				time.Sleep(readindex.QuietPause / 2) // virtual
				f[0].WatchPauses(pause)
				require.Nil(t, simPut(leader, "k", strconv.Itoa(i), time.Second))
			}
			time.Sleep(readindex.QuietPause + 2*time.Millisecond) // virtual
			require.Equal(t, leader.store.Revision(), f[0].store.Revision())
			return int(asksOf(f) - asked)
		}
		require.Equal(t, 1, asks(3*readindex.QuietPause))
		require.Equal(t, writes, asks(readindex.QuietPause-1), "that pause is over, and these are too short")
		go f[0].reads.AwaitRevision(s.t.Context(), math.MaxUint64)
		require.Equal(t, writes, asks(3*readindex.QuietPause))
	})
}

// If the leader's disk is slow, the first polls precede the commit.
func TestSimFollowersRepeatTheCommitPollUntilTheEntryCommits(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, closely, watched := s.leader(), s.followers()[0], s.followers()[1]
		closely.FollowClosely()
		w, err := watched.store.Watch(nil, watched.store.Revision()+1)
		require.NoError(t, err)
		defer w.Close()
		require.Nil(t, simPut(leader, "k", "v", time.Second)) // the first write takes two entries
		time.Sleep(time.Second)                               // virtual: idle
		s.onDisk(leader.ID(), func(d *simDisk) { d.Delay = func() time.Duration { return 12 * time.Millisecond } })
		for i := range 10 {
			time.Sleep(200 * time.Millisecond) // virtual
			require.Nil(t, simPut(leader, "k", strconv.Itoa(i), time.Second))
			time.Sleep(readindex.QuietPause + 2*time.Millisecond) // virtual
			require.Equal(t, leader.store.Revision(), closely.store.Revision())
			require.Equal(t, leader.store.Revision(), watched.store.Revision())
		}
	})
}

// The log store reports an entry before raft's last index includes it, and a new leader may truncate it again.
func TestSimCommitPollUsesTheLogStoresLastIndex(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		f := s.followers()[:1]
		go f[0].reads.AwaitRevision(s.t.Context(), math.MaxUint64)
		time.Sleep(time.Second) // virtual: idle
		asked, last := asksOf(f), f[0].raft.LastIndex()
		f[0].reads.Stored(last + 1)
		time.Sleep(2 * readindex.CommitPollPause) // virtual
		require.Equal(t, asked+1, asksOf(f))
		f[0].reads.Stored(last)
		time.Sleep(10 * readindex.MaxCommitPollPause) // virtual
		require.Equal(t, asked+1, asksOf(f))
	})
}

// The same holds for a synced entry that no other follows.
func TestSimIdleCommitPollUsesTheLogStoresLastIndex(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		f := followClosely(s.followers()[:1])
		time.Sleep(time.Second) // virtual: idle
		asked, last := asksOf(f), f[0].raft.LastIndex()
		f[0].reads.Stored(last + 1)
		f[0].reads.Synced(last + 1)
		time.Sleep(readindex.QuietPause * 3 / 2) // virtual
		require.Equal(t, asked+1, asksOf(f))
		f[0].reads.Stored(last)
		time.Sleep(10 * readindex.QuietPause) // virtual
		require.Equal(t, asked+1, asksOf(f))
	})
}

// A follower without waiters that does not follow closely leaves commits to raft.
func TestSimFollowersWithoutWaitingReadersDoNotPollForCommits(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, followers := s.leader(), s.followers()
		time.Sleep(time.Second) // virtual: idle
		asked := asksOf(followers)
		require.Nil(t, simPut(leader, "k", "v", time.Second))
		time.Sleep(time.Second) // virtual
		require.Equal(t, asked, asksOf(followers))
		require.Equal(t, leader.store.Revision(), followers[0].store.Revision())
	})
}

func followClosely(nodes []*Node) []*Node {
	for _, n := range nodes {
		n.FollowClosely()
	}
	return nodes
}

// asksOf returns how often the members have polled a leader's commit index.
func asksOf(nodes []*Node) (asks uint64) {
	for _, n := range nodes {
		asks += n.reads.Stats().Asks.Done + n.reads.Stats().Asks.Failed
	}
	return asks
}
