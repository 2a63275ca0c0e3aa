package raftnode

import (
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// snapshotAndEmptyLog has a member take a snapshot, and keep no log behind it.
func snapshotAndEmptyLog(t *testing.T, n *Node) {
	config := n.raft.ReloadableConfig()
	config.TrailingLogs = 0
	require.NoError(t, n.raft.ReloadConfig(config))
	require.NoError(t, n.raft.Snapshot().Error())
}

// holdSnapshot has the leader take a snapshot, and returns its request to install that.
func holdSnapshot(t *testing.T, leader *Node) *heldSnapshot {
	require.NoError(t, leader.snapshot())
	held, err := newestSnapshot(leader, leader.Term())
	require.NoError(t, err)
	return held
}

// A snapshot that was given up for lost may arrive after all, when the member is further. It does not set the member's state back.
func TestSimLateSnapshot(t *testing.T) {
	for name, compacted := range map[string]bool{"the log has what follows it": false, "the log is compacted beyond it": true} {
		t.Run(name, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				leader, follower := s.leader(), s.followers()[0]
				require.Nil(s.t, simPut(leader, "k", "old", time.Second))
				late := holdSnapshot(s.t, leader)
				require.Nil(s.t, simPut(leader, "k", "new", time.Second))
				s.converge()
				if compacted {
					snapshotAndEmptyLog(s.t, follower)
				}

				answer, err := late.deliver(follower)
				require.NoError(s.t, err)
				require.True(s.t, answer.Success, "the member has all of it")
				value, err := simGet(follower, "k", time.Second)
				require.NoError(s.t, err)
				require.Equal(s.t, "new", value)
				require.Zero(s.t, follower.Stats().SnapshotsRestored)
				s.converge()
			})
		})
	}
}

// A snapshot that is not needed is acknowledged only to the leader of the present term.
func TestSimLateSnapshotOfAnOldTerm(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, follower := s.leader(), s.followers()[0]
		late := holdSnapshot(s.t, leader)
		s.converge()
		late.request.Term--
		for range 2 { // the connection is used again
			answer, err := late.deliver(follower)
			require.NoError(s.t, err)
			require.False(s.t, answer.Success)
			require.Equal(s.t, leader.Term(), answer.Term)
		}
	})
}

// A snapshot that contradicts what a member has applied stops that member.
func TestSimSnapshotOfAnotherHistory(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, follower := s.leader(), s.followers()[0]
		other := holdSnapshot(s.t, leader)
		s.converge()
		other.request.LastLogTerm--
		_, err := other.deliver(follower)
		require.Error(s.t, err)
		require.ErrorContains(s.t, follower.failure(), "the cluster has lost acknowledged writes")
	})
}

// A member applies entries and compacts them away, but the leader has missed its answer and sends them again.
func TestSimResentEntriesThatAreCompacted(t *testing.T) {
	for name, more := range map[string]int{"only those": 0, "and newer ones": 2} {
		t.Run(name, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				s.slow(time.Millisecond, time.Millisecond) // or time would stand still in an endless exchange
				leader, follower := s.leader(), s.followers()[0]
				s.converge()
				snapshotAndEmptyLog(s.t, leader)
				s.isolate(follower.ID())
				request := &raft.AppendEntriesRequest{RPCHeader: headerOf(leader), Term: leader.Term(), PrevLogEntry: follower.raft.LastIndex(), PrevLogTerm: leader.Term()}
				for i := range 3 {
					require.Nil(s.t, simPut(leader, "k", strconv.Itoa(i), time.Second))
					request.LeaderCommitIndex = request.PrevLogEntry + 1 + uint64(i)
					entry := new(raft.Log)
					require.NoError(s.t, leader.logs.GetLog(request.LeaderCommitIndex, entry))
					request.Entries = append(request.Entries, entry)
				}
				require.True(s.t, follower.transport.Inject(request, nil))
				time.Sleep(50 * time.Millisecond) // virtual
				require.Equal(s.t, leader.store.Index(), follower.store.Index(), "the scenario: it has applied them")
				snapshotAndEmptyLog(s.t, follower)
				for range more {
					require.Nil(s.t, simPut(leader, "k", "newer", time.Second))
				}

				s.heal()
				time.Sleep(2 * time.Second) // virtual
				s.converge()
				require.Zero(s.t, follower.Stats().SnapshotsRestored)
			})
		})
	}
}

// Compacted entries cannot be compared. They are acknowledged only if the leader says that they are committed, or they lead to the snapshot's end.
func TestSimWhichCompactedEntriesAreAcknowledged(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, follower := s.leader(), s.followers()[0]
		for range 3 {
			require.Nil(s.t, simPut(leader, "k", "v", time.Second))
		}
		s.converge()
		snapshotAndEmptyLog(s.t, follower)
		end, term := follower.logs.SnapshotEnd()
		acknowledges := func(index, commit uint64, change func(*raft.AppendEntriesRequest)) bool {
			entry := new(raft.Log)
			require.NoError(s.t, leader.logs.GetLog(index, entry))
			request := &raft.AppendEntriesRequest{
				RPCHeader: headerOf(leader), Term: term, PrevLogEntry: index - 1, PrevLogTerm: term, Entries: []*raft.Log{entry}, LeaderCommitIndex: commit,
			}
			if change != nil {
				change(request)
			}
			var answer raft.AppendEntriesResponse
			require.NoError(s.t, leader.transport.NetworkTransport.AppendEntries("", raft.ServerAddress(follower.ID()), request, &answer))
			return answer.Success
		}
		require.True(s.t, acknowledges(end-1, end-1, nil), "committed")
		require.False(s.t, acknowledges(end-1, end-2, nil), "not known as committed")
		require.False(s.t, acknowledges(end-1, end, func(r *raft.AppendEntriesRequest) { r.Term-- }), "from a deposed leader")
		require.True(s.t, acknowledges(end, 0, nil), "the snapshot's last entry")
		require.False(s.t, acknowledges(end, end, func(r *raft.AppendEntriesRequest) { r.Entries[0].Term-- }), "another than the snapshot's last entry")
		s.converge()
	})
}
