package raftnode

import (
	"errors"
	"io"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memdisk"
	"trivet/raftnode/internal/raftconf"
)

// snapshotAndEmptyLog makes a member take a snapshot and compact its whole log.
func snapshotAndEmptyLog(t *testing.T, n *Node) {
	config := n.raft.ReloadableConfig()
	config.TrailingLogs = 0
	require.NoError(t, n.raft.ReloadConfig(config))
	require.NoError(t, n.raft.Snapshot().Error())
}

// holdSnapshot makes the leader take a snapshot, and returns its undelivered InstallSnapshot request.
func holdSnapshot(t *testing.T, leader *Node) *heldSnapshot {
	require.NoError(t, leader.snapshot())
	held, err := newestSnapshot(leader, leader.Term())
	require.NoError(t, err)
	return held
}

// entriesAfter returns a request with the leader's entries after an index of its current term. It commits
// nothing.
func entriesAfter(t *testing.T, leader *Node, index uint64) *raft.AppendEntriesRequest {
	request := &raft.AppendEntriesRequest{RPCHeader: headerOf(leader), Term: leader.Term(), PrevLogEntry: index, PrevLogTerm: leader.Term()}
	for index++; index <= leader.raft.LastIndex(); index++ {
		entry := new(raft.Log)
		require.NoError(t, leader.logs.GetLog(index, entry))
		request.Entries = append(request.Entries, entry)
	}
	return request
}

func sendEntries(from, to *Node, request *raft.AppendEntriesRequest) (response raft.AppendEntriesResponse, err error) {
	err = from.transport.NetworkTransport.AppendEntries("", raft.ServerAddress(to.ID()), request, &response)
	return response, err
}

// An abandoned snapshot may arrive after the member has moved past it. It must not roll back the state.
func TestSimLateSnapshotDoesNotRollBackTheState(t *testing.T) {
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

				response, err := late.deliver(follower)
				require.NoError(s.t, err)
				require.True(s.t, response.Success, "the member has all of it")
				value, err := simGet(follower, "k", time.Second)
				require.NoError(s.t, err)
				require.Equal(s.t, "new", value)
				require.Zero(s.t, follower.Stats().SnapshotsRestored)
				s.converge()
			})
		})
	}
}

// A deposed leader's snapshot is refused, whether or not it is needed. The sender learns the current term, even
// though it first sends more than the buffers hold.
func TestSimLateSnapshotOfAnOldTermIsRefused(t *testing.T) {
	logger, logged := logToFile(t)
	runSim(t, 3, func(c *Config) { c.Logger = logger }, func(s *sim) {
		leader, follower := s.leader(), s.followers()[0]
		late := holdSnapshot(s.t, leader)
		s.converge()
		late.request.Term--
		late.state = make([]byte, 8<<20)
		late.request.Size = int64(len(late.state))
		for _, ahead := range []uint64{0, 100} {
			late.request.LastLogIndex += ahead
			response, err := late.deliver(follower)
			require.NoError(s.t, err)
			require.False(s.t, response.Success)
			require.Equal(s.t, leader.Term(), response.Term)
		}
		require.NotContains(s.t, logged(), "receiving a snapshot")
	})
}

// The leader resends its snapshot if the response was lost. The member acknowledges it only once all its
// entries are synced.
func TestSimResentSnapshotIsAcknowledgedOnlyOnceSynced(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, follower := s.leader(), s.followers()[0]
		s.converge()
		time.Sleep(time.Second) // virtual
		hang := make(chan struct{})
		s.onDisk(follower.ID(), func(d *simDisk) { d.Hang = hang })
		require.Nil(s.t, simPut(leader, "k", "v", time.Second))
		_, err := simGet(follower, "k", time.Second)
		require.NoError(s.t, err)
		held := holdSnapshot(s.t, leader)
		require.Equal(s.t, follower.store.Index(), held.request.LastLogIndex, "the scenario")
		time.AfterFunc(100*time.Millisecond, func() {
			s.onDisk(follower.ID(), func(d *simDisk) { d.Hang = nil })
			close(hang)
		})

		response, err := held.deliver(follower)
		require.NoError(s.t, err)
		require.True(s.t, response.Success)
		s.onDisk(follower.ID(), func(d *simDisk) { require.Equal(s.t, held.request.LastLogIndex, d.Last) })
		require.Zero(s.t, follower.Stats().SnapshotsRestored)
	})
}

// A member has a snapshot's entries in its log, not applied yet, and a configuration after them. It keeps that configuration.
func TestSimRedundantSnapshotKeepsALaterConfiguration(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		leader, follower := s.leader(), s.followers()[0]
		s.converge()
		s.isolate(follower.ID())
		require.Nil(s.t, simPut(leader, "k", "v", time.Second))
		late := holdSnapshot(s.t, leader)
		ctx, cancel := within(100 * time.Millisecond)
		defer cancel()
		require.NoError(s.t, s.letIn(ctx, "n4", leader, true))
		require.True(s.t, follower.transport.Inject(entriesAfter(s.t, leader, follower.raft.LastIndex()), nil))
		time.Sleep(5 * time.Millisecond) // virtual
		require.True(s.t, raftconf.HasServer(follower.configuration(), "n4"), "the scenario")
		require.Less(s.t, follower.store.Index(), late.request.LastLogIndex, "the scenario")

		// Over another member's link, so that the leader's commit index does not arrive first.
		late.from = others(s.followers(), follower)[0]
		s.net.Set(s.ids, func(from, to string) bool {
			return from == leader.ID() && to == follower.ID() || from == follower.ID() && to == leader.ID()
		})
		response, err := late.deliver(follower)
		require.NoError(s.t, err)
		require.True(s.t, response.Success)
		s.heal()
		s.converge()
		require.True(s.t, raftconf.HasServer(leader.configuration(), "n4"))
		s.requireOneConfiguration()
	})
}

// A request that contradicts applied entries stops the member, even if only its snapshot still covers them.
func TestSimConflictWithAppliedEntriesStopsTheMember(t *testing.T) {
	for name, c := range map[string]struct {
		compacted, asEntries bool
		beforeEnd            uint64
	}{
		"a snapshot, beside the log":        {beforeEnd: 1},
		"a snapshot, at the snapshot's end": {compacted: true},
		"a snapshot, before that":           {compacted: true, beforeEnd: 1},
		"entries, at the snapshot's end":    {compacted: true, asEntries: true},
		"entries, before that":              {compacted: true, asEntries: true, beforeEnd: 1},
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				leader, follower := s.leader(), s.followers()[0]
				s.converge()
				s.converge()
				other := holdSnapshot(s.t, leader)
				if c.compacted {
					snapshotAndEmptyLog(s.t, follower)
				}
				index, term := follower.store.Index()-c.beforeEnd, leader.Term()+1
				var err error
				if c.asEntries {
					_, err = sendEntries(leader, follower, &raft.AppendEntriesRequest{
						RPCHeader: headerOf(leader), Term: term, PrevLogEntry: index - 1, PrevLogTerm: term,
						Entries: []*raft.Log{memdisk.Entry(index, term, term, "other")}, LeaderCommitIndex: index,
					})
				} else {
					other.request.Term, other.request.LastLogIndex, other.request.LastLogTerm = term, index, term
					_, err = other.deliver(follower)
				}
				require.Error(s.t, err)
				require.ErrorContains(s.t, follower.Err(), "the cluster has lost acknowledged writes")
			})
		})
	}
}

// A member that finds its log corrupt while looking up a snapshot's last entry stops, and leaves no partial
// snapshot.
func TestSimSnapshotEndingAtACorruptEntryStopsTheMember(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, follower := s.leader(), s.followers()[0]
		late := holdSnapshot(s.t, leader)
		s.converge()
		time.Sleep(time.Second) // virtual
		s.onDisk(follower.ID(), func(d *simDisk) {
			corrupted := *d.Entries[late.request.LastLogIndex]
			corrupted.Data = []byte("damaged")
			d.Entries[corrupted.Index] = &corrupted
		})
		follower.logs.Forget()
		_, err := late.deliver(follower)
		require.Error(s.t, err)
		time.Sleep(time.Second) // virtual
		require.ErrorContains(s.t, follower.Err(), "log entry")
		require.False(s.t, follower.WritesSnapshot())
	})
}

// unopenable is a snapshot store whose Open fails on demand.
type unopenable struct {
	raft.SnapshotStore
	fails func() bool
}

func (u unopenable) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if u.fails() {
		return nil, nil, errors.New("too many open files")
	}
	return u.SnapshotStore.Open(id)
}

// A member that has stored the leader's snapshot but cannot open it stops, and resumes from it after a restart.
// A leader that cannot open its own keeps running.
func TestSimUnopenableSnapshotStopsOnlyItsReceiver(t *testing.T) {
	var at atomic.Value
	configure := func(c *Config) {
		c.storage.Snapshots = unopenable{c.storage.Snapshots, func() bool { return at.Load() == c.ID }}
	}
	runSim(t, 3, configure, func(s *sim) {
		s.slow(time.Millisecond, time.Millisecond)
		leader, id := s.leader(), s.followers()[0].ID()
		s.converge()
		s.crash(id)
		for i := range 5 {
			require.Nil(s.t, simPut(leader, "k", strconv.Itoa(i), time.Second))
		}
		snapshotAndEmptyLog(s.t, leader)
		at.Store(leader.ID())
		follower := s.start(id)
		time.Sleep(time.Second) // virtual
		require.Error(s.t, leader.snaps.LastError(), "the scenario")
		require.NoError(s.t, leader.Err())

		at.Store(id)
		time.Sleep(15 * time.Second) // virtual: raft pauses between its attempts
		require.ErrorContains(s.t, follower.Err(), "too many open files")
		at.Store("")
		s.crash(id)
		s.start(id)
		s.converge()
	})
}

// Entries after a member's snapshot are stored even if their request begins with compacted ones.
func TestSimAppendEntriesOverlappingASnapshotStoresTheEntriesAfterIt(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, follower := s.leader(), s.followers()[0]
		s.converge()
		s.converge()
		snapshotAndEmptyLog(s.t, follower)
		end, term := follower.logs.SnapshotEnd()
		request := entriesAfter(s.t, leader, end-1)
		request.Entries = append(request.Entries, memdisk.Entry(end+1, term, term, "new"))
		response, err := sendEntries(leader, follower, request)
		require.NoError(s.t, err)
		require.True(s.t, response.Success)
		s.onDisk(follower.ID(), func(d *simDisk) { require.Equal(s.t, end+1, d.Last) })
	})
}

// The leader misses a response, and resends entries that the member has since applied and compacted.
func TestSimResentEntriesAreAcknowledgedAfterCompaction(t *testing.T) {
	for name, more := range map[string]int{"only those": 0, "and newer ones": 2} {
		t.Run(name, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				s.slow(time.Millisecond, time.Millisecond) // or time would stand still in an endless exchange
				leader, follower := s.leader(), s.followers()[0]
				s.converge()
				snapshotAndEmptyLog(s.t, leader)
				s.isolate(follower.ID())
				for i := range 3 {
					require.Nil(s.t, simPut(leader, "k", strconv.Itoa(i), time.Second))
				}
				request := entriesAfter(s.t, leader, follower.raft.LastIndex())
				request.LeaderCommitIndex = leader.store.Index()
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
func TestSimCompactedEntriesAreAckedOnlyIfCommittedOrMatchingTheSnapshotEnd(t *testing.T) {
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
			response, err := sendEntries(leader, follower, request)
			require.NoError(s.t, err)
			return response.Success
		}
		require.True(s.t, acknowledges(end-1, end-1, nil), "committed")
		require.False(s.t, acknowledges(end-1, end-2, nil), "not known as committed")
		require.False(s.t, acknowledges(end-1, end, func(r *raft.AppendEntriesRequest) { r.Term-- }), "from a deposed leader")
		require.True(s.t, acknowledges(end, 0, nil), "the snapshot's last entry")
		require.False(s.t, acknowledges(end, 0, func(r *raft.AppendEntriesRequest) { r.Entries[0].Term-- }), "another than the snapshot's last entry")
		s.converge()
	})
}
