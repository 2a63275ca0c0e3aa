package raftnode

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// next is the level of a future version.
const next = uint64(store.Level + 1)

// simVersions makes a cluster whose members can be of later versions.
func simVersions(t *testing.T, members, machines int, f func(s *sim, knows func(id string, level uint64))) {
	var mu sync.Mutex
	levels := map[string]uint64{}
	runSimWith(t, members, machines-members, func(c *Config) {
		mu.Lock()
		c.knownLevel = levels[c.ID]
		mu.Unlock()
		c.SnapshotBytes = 2 << 10
	}, func(s *sim) {
		f(s, func(id string, level uint64) {
			mu.Lock()
			levels[id] = level
			mu.Unlock()
			if s.node(id) != nil {
				s.crash(id)
				s.start(id)
			}
		})
	})
}

// requireLevel checks the level of all members that are up, now and after a while
// with writes and other leaders.
func (s *sim) requireLevel(level uint64) {
	s.t.Helper()
	for range 3 {
		leader := s.leader()
		s.converge()
		for _, n := range s.up() {
			require.Equal(s.t, level, n.store.Level(), "member %s", n.ID())
		}
		term := leader.raft.CurrentTerm()
		ctx, cancel := within(10 * time.Second)
		_, err := leader.Transfer(ctx, "")
		cancel()
		require.NoError(s.t, err)
		s.leaderAfter(term)
		time.Sleep(5 * time.Second) // virtual
	}
}

// awaitLevel waits until a member's state has the level.
func (s *sim) awaitLevel(n *Node, level uint64) {
	s.t.Helper()
	for range 1000 {
		if n.store.Level() == level {
			return
		}
		time.Sleep(10 * time.Millisecond) // virtual
	}
	s.t.Fatalf("member %s has level %d, not %d", n.ID(), n.store.Level(), level)
}

// In a rolling upgrade, the level rises only once all members support it, whoever leads. It never falls, and a
// member that is downgraded stops instead of skipping what it does not know.
func TestSimFeatureLevelRisesOnlyOnceAllMembersSupportIt(t *testing.T) {
	longtest.Skip(t)
	simVersions(t, 3, 3, func(s *sim, knows func(string, uint64)) {
		s.awaitLevel(s.leader(), store.Level)
		s.requireLevel(store.Level)
		for i, id := range []string{"n1", "n2", "n3"} {
			if i == 2 {
				s.requireLevel(store.Level) // one member of the older version is left
				s.crash(id)
				time.Sleep(10 * time.Second) // virtual
				for _, n := range s.up() {
					require.EqualValues(t, store.Level, n.store.Level(), "one that is down keeps it down")
				}
				s.start(id)
				s.requireLevel(store.Level)
			}
			knows(id, next)
		}
		s.awaitLevel(s.leader(), next)
		s.requireLevel(next)

		// After a downgrade, the member stops, and its error names the entry and both levels.
		s.crash("n2")
		c := s.config("n2")
		c.knownLevel = store.Level
		old, err := Open(c)
		if err == nil { // nothing in its snapshot yet
			<-old.Failed()
			err = old.Err()
			old.Close(t.Context())
		}
		require.ErrorContains(t, err, fmt.Sprintf("level %d, and this version", next))
		require.ErrorContains(t, err, fmt.Sprintf("knows up to %d", store.Level))
		s.goOn(s.up()...)
		// It returns with a version that supports the level.
		s.start("n2")
		s.requireLevel(next)
		// All members restart at once, from their disks.
		for _, id := range s.first {
			s.crash(id)
		}
		for _, id := range s.first {
			s.start(id)
		}
		s.requireLevel(next)
	})
}

// The level is the lowest that any member supports, including replicas. An older version that joins later is
// admitted, and then stops itself.
func TestSimFeatureLevelIsTheLowestThatAnyVoterOrReplicaSupports(t *testing.T) {
	simVersions(t, 3, 5, func(s *sim, knows func(string, uint64)) {
		knows("n1", next+1)
		knows("n2", next+1)
		knows("n4", store.Level)
		r := s.join("n4", s.leader(), true)
		knows("n3", next+1)
		s.awaitLevel(r, store.Level)
		s.requireLevel(store.Level)
		ctx, cancel := within(10 * time.Second)
		defer cancel()
		_, err := s.leader().RemoveMember(ctx, "n4")
		require.NoError(t, err)
		s.crash("n4")
		s.awaitLevel(s.leader(), next+1)
		s.requireLevel(next + 1)

		knows("n5", next)
		late := s.join("n5", s.leader(), false)
		<-late.Failed()
		require.ErrorContains(t, late.Err(), "this version")
		require.ErrorContains(t, late.Err(), fmt.Sprintf("knows up to %d", next))
		s.crash("n5")
		s.requireLevel(next + 1)
	})
}

// One member's hold keeps the level, whoever leads, until the upgrade is finalized.
func TestSimHeldFeatureLevelRisesOnlyWhenTheUpgradeIsFinalized(t *testing.T) {
	simVersions(t, 3, 3, func(s *sim, knows func(string, uint64)) {
		versions := s.change
		s.change = func(c *Config) {
			if versions(c); c.ID == "n1" {
				c.HoldLevel = store.Level
			}
		}
		finalize := func(n *Node) error {
			ctx, cancel := within(30 * time.Second)
			defer cancel()
			return n.FinalizeUpgrade(ctx)
		}
		s.leader()
		s.converge()
		knows("n1", next)
		knows("n2", next)
		s.requireLevel(store.Level)
		require.ErrorContains(s.t, finalize(s.node("n1")), "member n3 (version")
		knows("n3", next)
		s.requireLevel(store.Level)
		require.EqualValues(s.t, store.Level, s.node("n1").Status().HoldLevel)

		s.crash("n3")
		require.ErrorContains(s.t, finalize(s.node("n1")), "member n3 is not responding")
		s.start("n3")
		s.requireLevel(store.Level)
		require.NoError(s.t, finalize(s.followers()[0]))
		require.NoError(s.t, finalize(s.leader()))
		knows("n1", next) // a restart with the hold still set
		s.requireLevel(next)
		require.Zero(s.t, s.node("n1").Status().HoldLevel)
	})
}

// heldBelowMinLevel simulates a member of the previous release that holds a level below store.MinLevel.
func heldBelowMinLevel(c *Config) { c.firstLevel, c.HoldLevel = store.MinLevel-1, store.MinLevel-1 }

// upgradeKeepingTheHold restarts a member of heldBelowMinLevel with this version, and returns its log.
func (s *sim) upgradeKeepingTheHold(id string) *levelLog {
	log, before := new(levelLog), s.change
	s.change = func(c *Config) {
		if before(c); c.ID == id {
			c.firstLevel, c.Logger = 0, slog.New(slog.NewTextHandler(log, nil))
		}
	}
	s.crash(id)
	s.start(id)
	return log
}

// levelLog is a log that is read while it is written.
type levelLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *levelLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *levelLog) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

func TestSimFollowerBelowMinLevelReplicatesButIsNotReadyUntilFinalized(t *testing.T) {
	runSim(t, 3, heldBelowMinLevel, func(s *sim) {
		s.converge()
		id := s.followers()[0].ID()
		log := s.upgradeKeepingTheHold(id)
		require.Nil(s.t, simPut(s.leader(), "k", "v", time.Second))
		time.Sleep(5 * time.Second) // virtual
		n := s.node(id)
		require.Equal(s.t, s.leader().store.Revision(), n.store.Revision())
		require.Contains(s.t, strings.Join(n.Ready(0), "; "), "trivet cluster finalize")
		require.EqualValues(s.t, store.MinLevel, n.automaticLevel())
		require.Equal(s.t, 1, log.count("the hold is below the lowest feature level"))

		require.NoError(s.t, n.FinalizeUpgrade(s.t.Context()))
		s.awaitLevel(n, store.Level)
		require.Empty(s.t, n.Ready(0))
		require.Zero(s.t, log.count("cannot be undone"))
	})
}

func TestSimLeaderRaisesTheLevelToMinLevelDespiteHoldsAndAbsentMembers(t *testing.T) {
	runSim(t, 3, heldBelowMinLevel, func(s *sim) {
		s.converge()
		require.Nil(s.t, simPut(s.leader(), "k", "v", time.Second))
		s.crash("n3")
		logs := []*levelLog{s.upgradeKeepingTheHold("n1"), s.upgradeKeepingTheHold("n2")}
		s.awaitLevel(s.leader(), store.MinLevel)
		s.start("n3")
		s.requireLevel(store.MinLevel)
		require.Equal(s.t, 1, logs[0].count("cannot be undone")+logs[1].count("cannot be undone"))
	})
}

func TestSimNewClusterStartsAtMinLevelWithoutAWarning(t *testing.T) {
	log := new(levelLog)
	runSim(t, 1, func(c *Config) {
		c.firstLevel, c.HoldLevel, c.Logger = 0, store.MinLevel, slog.New(slog.NewTextHandler(log, nil))
	}, func(s *sim) {
		s.awaitLevel(s.leader(), store.MinLevel)
		require.Zero(s.t, log.count("level=WARN"))
	})
}

func TestSimCallerOfAnUnsupportedReleaseIsRefused(t *testing.T) {
	simVersions(t, 3, 3, func(s *sim, _ func(string, uint64)) {
		s.converge()
		refusal := func(level uint64) string {
			h, r := &trivetpb.Hello{From: "n2"}, new(trivetpb.HelloReply)
			peerAdmission{s.node("n2")}.Introduce("n1", h)
			h.Level = level
			peerAdmission{s.node("n1")}.Admit(h, r)
			return r.Refused
		}
		require.Empty(s.t, refusal(store.MinLevel))
		require.Contains(s.t, refusal(store.MinLevel-1), "upgrade it")
	})
}
