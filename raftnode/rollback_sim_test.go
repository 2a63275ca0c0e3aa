package raftnode

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/memnet"
)

// copyDisk returns a function that stops the member and puts back the disk as it is now.
func (s *sim) copyDisk(id string) (rollBack func()) {
	disk := s.members[id].disk
	old := disk.Clone()
	return func() {
		s.crash(id)
		disk.Disk = old.Clone()
	}
}

func TestSimAnOlderCopyOfADataDirectoryIsRefused(t *testing.T) {
	for evidence, later := range map[string]func(s *sim){
		"with committed entry": func(s *sim) { s.converge() },
		"of which it has no record": func(s *sim) {
			s.crash("n2")
			s.start("n2")
		},
	} {
		t.Run(evidence, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				s.makeLead(s.node("n1"))
				s.converge()
				time.Sleep(2 * saveInterval) // virtual
				rollBack := s.copyDisk("n2")
				later(s)
				time.Sleep(2 * saveInterval) // virtual
				s.crash("n3")
				require.Nil(s.t, simPut(s.node("n1"), "acknowledged", "by n1 and n2", time.Second))
				s.crash("n1")
				rollBack()
				for range 5 { // restarts must not make the copy look new
					s.start("n2")
					s.crash("n2")
				}
				old := s.start("n2")
				s.start("n3")
				time.Sleep(5 * time.Second) // virtual
				require.ErrorIs(s.t, old.Err(), errRolledBack)
				require.ErrorContains(s.t, old.Err(), evidence)
				require.True(s.t, IsPermanent(old.Err()))

				s.crash("n2")
				_, err := Open(s.config("n2"))
				require.ErrorIs(s.t, err, errRolledBack, "the refusal is remembered")
				value, err := simGet(s.start("n1"), "acknowledged", 10*time.Second)
				require.NoError(s.t, err)
				require.Equal(s.t, "by n1 and n2", value)
			})
		})
	}
}

// A replica witnesses nobody between handshakes, so only its own record protects its log.
func TestSimCommittedEntriesAreNotTruncatedAfterARestart(t *testing.T) {
	runSimWith(t, 1, 1, nil, func(s *sim) {
		s.join("n2", s.leader(), true)
		s.converge()
		time.Sleep(3 * time.Second) // virtual
		rollBack := s.copyDisk("n1")
		s.converge()
		time.Sleep(2 * saveInterval) // virtual
		s.crash("n2")
		before := s.members["n2"].disk.Clone()
		rollBack()
		s.start("n1")
		for range 10 {
			require.Nil(s.t, simPut(s.leader(), "another", "history", time.Second))
		}
		replica := s.start("n2")
		time.Sleep(30 * time.Second) // virtual
		require.ErrorContains(s.t, replica.Err(), "the cluster has lost acknowledged writes")
		require.Equal(s.t, before.Entries, s.members["n2"].disk.Clone().Entries)
	})
}

// While its only witness is down, the copy can pass the index and the term that the witness saw.
func TestSimRolledBackMemberIsRefusedEvenAfterItsLogHasGrown(t *testing.T) {
	for _, caller := range []string{"n1", "n2"} {
		t.Run(caller+" calls", func(t *testing.T) { overtakeWitness(t, caller) })
	}
}

// forkBehindWitness stops n1, and starts another history with n3 and an older copy of n2, which it returns.
func forkBehindWitness(s *sim) *Node {
	s.makeLead(s.node("n1"))
	s.converge()
	s.crash("n3")
	time.Sleep(2 * saveInterval) // virtual
	rollBack := s.copyDisk("n2")
	require.Nil(s.t, simPut(s.node("n1"), "acknowledged", "by n1 and n2", time.Second))
	time.Sleep(2 * saveInterval) // virtual
	s.crash("n1")
	rollBack()

	s.change = func(c *Config) { c.SnapshotBytes, c.onApplied = 4<<10, nil }
	old := s.start("n2")
	s.start("n3")
	for range 100 {
		require.Nil(s.t, simPut(s.leader(), "another history", string(make([]byte, 1<<10)), time.Second))
		time.Sleep(100 * time.Millisecond) // virtual
	}
	return old
}

func overtakeWitness(t *testing.T, caller string) {
	runSim(t, 3, nil, func(s *sim) {
		old := forkBehindWitness(s)
		s.makeLead(old)
		s.net.Mu.Lock()
		s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
			// Once accused, the copy may call back for its confirmation.
			if c.Dialled && c.Local != caller && (c.Local == "n1" || c.Remote == "n1") && !(c.Local == "n2" && old.accusations.paused.Load()) {
				return memnet.Lost
			}
			if c.Local == "n1" {
				time.Sleep(time.Millisecond) // virtual: n1 must send its evidence before it stops
			}
			return memnet.Delivered
		}
		s.net.Mu.Unlock()
		// n1 would stop if it met n3 first.
		s.net.Set(s.ids, func(from, to string) bool { return from != "n2" && to != "n2" })
		s.start("n1")
		time.Sleep(30 * time.Second) // virtual
		require.ErrorIs(s.t, old.Err(), errRolledBack)
	})
}

// The witness reaches the older copy once, and then fails before it can confirm.
func TestSimMemberAccusedOfARollbackNeitherVotesNorServes(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		old := forkBehindWitness(s)
		s.makeLead(old)
		s.net.Mu.Lock()
		s.net.Refuse = func(_, to string) bool { return to == "n1" }
		s.net.Mu.Unlock()
		s.start("n1")
		time.Sleep(time.Second) // virtual
		s.crash("n1")
		for range 2 {
			requirePaused(s.t, s.node("n2"))
			require.NotNil(s.t, simPut(s.node("n3"), "k", "v", 30*time.Second))
			_, err := simGet(s.node("n3"), "acknowledged", 5*time.Second)
			require.Error(s.t, err)
			s.crash("n2")
			s.start("n2")
		}

		s.net.Mu.Lock()
		s.net.Refuse = nil
		s.net.Mu.Unlock()
		s.start("n1")
		time.Sleep(5 * time.Second) // virtual
		require.ErrorIs(s.t, s.node("n2").Err(), errRolledBack)
	})
}

// The witness meets the intact leader of the other history first.
func TestSimMemberThatDetectsAForkStopsItselfAndTheRolledBackMember(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		old := forkBehindWitness(s)
		s.makeLead(s.node("n3"))
		s.net.Mu.Lock()
		s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
			if c.Local == "n1" && c.Remote == "n2" {
				time.Sleep(50 * time.Millisecond) // virtual
			}
			return memnet.Delivered
		}
		s.net.Mu.Unlock()
		witness := s.start("n1")
		s.node("n3").port.Probe(s.t.Context(), "n1")
		require.NotEmpty(s.t, witness.pauseReason())
		_, err := simGet(witness, "another history", 5*time.Second)
		require.Error(s.t, err)
		require.ErrorContains(s.t, witness.Err(), "the cluster has lost acknowledged writes")
		require.ErrorIs(s.t, old.Err(), errRolledBack)
	})
}

// The leader is intact, but was elected with the vote of an older copy that it could not recognize.
func TestSimSnapshotOfAForkedHistoryDoesNotOverwriteCommittedEntries(t *testing.T) {
	longtest.Skip(t)
	small := func(c *Config) { c.SnapshotBytes, c.onApplied = 4<<10, nil }
	runSim(t, 3, small, func(s *sim) {
		s.makeLead(s.node("n1"))
		s.converge()
		s.crash("n3")
		rollBack := s.copyDisk("n2")
		require.Nil(s.t, simPut(s.node("n1"), "lost", "only n1 keeps it", time.Second))
		s.crash("n1")
		rollBack()
		s.start("n2")
		s.makeLead(s.start("n3"))
		for range 200 {
			require.Nil(s.t, simPut(s.node("n3"), "k", strings.Repeat("x", 1000), time.Second))
		}
		require.True(s.t, simCompacted(s.node("n3")))
		s.net.Set(s.ids, func(from, to string) bool { return from != "n3" && to != "n3" })
		before := s.members["n1"].disk.Clone()
		returned := s.start("n1")
		time.Sleep(10 * time.Second) // virtual
		require.ErrorContains(s.t, returned.Err(), "the cluster has lost acknowledged writes")
		require.Equal(s.t, before.Entries, s.members["n1"].disk.Clone().Entries)
	})
}

func TestSimRemovedMembersRollbackEvidenceIsIgnored(t *testing.T) {
	runSimWith(t, 1, 1, func(c *Config) { c.onApplied = nil }, func(s *sim) {
		s.join("n2", s.leader(), true)
		s.converge()
		s.crash("n1")
		rollBack := s.copyDisk("n1")
		s.start("n1")
		s.converge()
		time.Sleep(3 * saveInterval) // virtual
		s.crash("n2")
		rollBack()
		s.start("n1")
		voter := s.leader()
		_, err := voter.changeMembers(s.t.Context(), &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_REMOVE, Id: "n2"})
		require.NoError(s.t, err)
		removed := s.start("n2")
		time.Sleep(10 * time.Second) // virtual
		require.NoError(s.t, voter.Err())
		require.True(s.t, IsPermanent(removed.Err()), "%v", removed.Err())
	})
}

// No configuration of the older copies has the witness, so they cannot ask it.
func TestSimRolledBackMembersPauseWhileAMemberUnknownToThemReportsTheRollback(t *testing.T) {
	longtest.Skip(t)
	runSimWith(t, 3, 1, func(c *Config) { c.onApplied, c.onLeading = nil, nil }, func(s *sim) {
		s.converge()
		time.Sleep(2 * saveInterval) // virtual
		rollBacks := []func(){s.copyDisk("n1"), s.copyDisk("n2"), s.copyDisk("n3")}
		s.join("n4", s.leader(), false)
		time.Sleep(5 * time.Second) // virtual
		s.converge()
		time.Sleep(2 * saveInterval) // virtual
		for _, rollBack := range rollBacks {
			rollBack()
		}
		for _, id := range s.first {
			s.start(id)
		}
		time.Sleep(time.Minute) // virtual
		for _, id := range s.first {
			requirePaused(s.t, s.node(id))
		}

		// It may have been a member of a cluster of clones, so the pause must not outlast it.
		s.crash("n4")
		time.Sleep(time.Minute) // virtual
		s.requireKeepsServing()
	})
}

// The copy's configuration has no other member, so there is nobody to ask.
func TestSimRevertedFounderSaysThatItsPauseWillNotEnd(t *testing.T) {
	runSimWith(t, 1, 2, func(c *Config) { c.onApplied, c.onLeading = nil, nil }, func(s *sim) {
		s.converge()
		time.Sleep(2 * saveInterval) // virtual
		rollBack := s.copyDisk("n1")
		for _, id := range []string{"n2", "n3"} {
			s.join(id, s.leader(), false)
			s.awaitRole(id, "voter")
		}
		s.converge()
		time.Sleep(2 * saveInterval) // virtual
		for _, stop := range []func(){rollBack, func() { s.crash("n1") }} {
			stop()
			founder := s.start("n1")
			time.Sleep(5 * time.Second) // virtual
			requirePaused(s.t, founder)
			require.Contains(s.t, fmt.Sprint(founder.Ready(0)), "will not resume by itself")
			require.Contains(s.t, simPut(founder, "k", "v", time.Second).GetDetail(), datadir.ReplaceAdvice)
			require.Nil(s.t, simPut(s.node("n2"), "k", "v", time.Second))
		}
	})
}

func TestSimPauseIsReportedAsEndlessOnlyIfNoResponseCanEndIt(t *testing.T) {
	longtest.Skip(t)
	const endless = "will not resume by itself"
	runSimWith(t, 3, 2, nil, func(s *sim) {
		s.makeLead(s.node("n2"))
		s.converge()
		accused := s.node("n1")
		reasonAfterAccusation := func(from string) string {
			accuseAs(accused, s.members[from], func(h *trivetpb.Hello) { falseEvidence(accused)["rollback"](h); h.ConfigIndex = late })
			time.Sleep(5 * time.Second) // virtual
			return accused.pauseReason()
		}

		s.crash("n3")
		reason := reasonAfterAccusation("n4")
		require.Contains(s.t, reason, "waiting for the other voters")
		require.NotContains(s.t, reason, endless)
		s.start("n3")
		time.Sleep(5 * time.Second) // virtual
		s.requireKeepsServing()

		s.makeLead(s.node("n2"))
		s.crash("n3")
		reason = reasonAfterAccusation("n3")
		require.Contains(s.t, reason, "waiting for that member")
		require.NotContains(s.t, reason, endless)

		// The paused member cannot learn of n5. The earlier accusation must not hide the one that lasts.
		s.isolate("n1")
		s.start("n3")
		s.join("n5", s.leader(), true)
		time.Sleep(time.Second) // virtual: if n3 leads, n2 has yet to learn that the configuration is committed
		s.crash("n3")
		s.heal()
		require.Contains(s.t, reasonAfterAccusation("n5"), endless)
		s.start("n3")
		time.Sleep(5 * time.Second) // virtual
		require.Contains(s.t, accused.pauseReason(), endless)
	})
}
