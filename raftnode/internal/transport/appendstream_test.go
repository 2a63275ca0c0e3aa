package transport

import (
	"errors"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memdisk"
)

// withPair runs f with a leader and a follower.
func withPair(t *testing.T, f func(t *testing.T, leader, follower *Transport)) {
	synctest.Test(t, func(t *testing.T) {
		n1, n2 := heartbeatPair(t)
		f(t, n2, n1)
	})
}

// sending sends a request to n1, and returns a channel for its outcome.
func sending(leader *Transport, term uint64, entries ...*raft.Log) <-chan raft.RPCResponse {
	outcome := make(chan raft.RPCResponse, 1)
	go func() {
		var resp raft.AppendEntriesResponse
		err := leader.AppendEntries("n1", "", request(term, entries...), &resp)
		outcome <- raft.RPCResponse{Response: &resp, Error: err}
	}()
	return outcome
}

func request(term uint64, entries ...*raft.Log) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte("n2"), ID: []byte("n2"),
		Term: term, PrevLogEntry: 9, PrevLogTerm: 4, LeaderCommitIndex: 3, Entries: entries,
	}
}

func TestAppendEntriesRequestsAndResponsesRoundTrip(t *testing.T) {
	withPair(t, func(t *testing.T, leader, follower *Transport) {
		dated := memdisk.Entry(11, 5, 5, "c")
		dated.Type, dated.AppendedAt = raft.LogConfiguration, time.Unix(1_800_000_000, 7).UTC()
		var got, want []any
		for i, entries := range [][]*raft.Log{{memdisk.Entry(10, 4, 4, "a"), dated}, nil, {memdisk.Entry(10, 5, 5, strings.Repeat("v", 3<<20))}} {
			outcome := sending(leader, 5, entries...)
			rpc := <-follower.Consumer()
			got, want = append(got, rpc.Command), append(want, request(5, entries...))
			resp := &raft.AppendEntriesResponse{Term: 6, LastLog: 8, Success: i == 0, NoRetryBackoff: i == 1}
			rpc.Respond(resp, nil)
			require.Equal(t, raft.RPCResponse{Response: resp}, <-outcome)
		}
		require.Equal(t, want, got, "also after later ones have come")
		require.Len(t, leader.appends.port.Connections(), 1)
	})
}

func TestLateResponseIsNeverMatchedToAnotherRequest(t *testing.T) {
	withPair(t, func(t *testing.T, leader, follower *Transport) {
		outcome := sending(leader, 5)
		rpc := <-follower.Consumer()
		rpc.Respond(nil, errors.New("it cannot"))
		require.EqualError(t, (<-outcome).Error, "it cannot")

		outcome = sending(leader, 5)
		late := <-follower.Consumer()
		require.Error(t, (<-outcome).Error)
		late.Respond(&raft.AppendEntriesResponse{Success: true}, nil)

		hanging := sending(leader, 5)
		<-follower.Consumer()
		outcome = sending(leader, 6)
		rpc = <-follower.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{Term: 7}, nil)
		require.Equal(t, raft.RPCResponse{Response: &raft.AppendEntriesResponse{Term: 7}}, <-outcome)
		require.Empty(t, hanging, "a new term waits for no request of the last")
		require.Error(t, (<-hanging).Error)
	})
}

// A fault that silenced both connections would otherwise cost their two timeouts, one after the other.
func TestEntriesUseANewConnectionAfterASnapshotHasFailed(t *testing.T) {
	withPair(t, func(t *testing.T, leader, follower *Transport) {
		streamOfAnAppend := func() *appendStream {
			outcome := sending(leader, 5)
			rpc := <-follower.Consumer()
			rpc.Respond(&raft.AppendEntriesResponse{Term: 5}, nil)
			require.NoError(t, (<-outcome).Error)
			return leader.appends.idle["n1"]
		}
		before := streamOfAnAppend()
		snapshot := &raft.InstallSnapshotRequest{RPCHeader: request(5).RPCHeader, Term: 5, LastLogIndex: 9, LastLogTerm: 4, Size: 1}
		require.Error(t, leader.InstallSnapshot("n1", "", snapshot, new(raft.InstallSnapshotResponse), iotest.ErrReader(errors.New("lost"))))
		require.NotSame(t, before, streamOfAnAppend())
	})
}

// The entry was queued before the request came, as by a request that was lost, or when the follower led.
func TestAppendAckWaitsForTheLeadersAndFollowersSyncs(t *testing.T) {
	withPair(t, func(t *testing.T, leader, follower *Transport) {
		for _, slow := range []*Transport{leader, follower} {
			hang := make(chan struct{})
			slow.log.Inner.(*memdisk.Disk).Hang = hang
			slow.log.MayQueue = func() bool { return true }
			go slow.log.WriteQueued(t.Context())
			synctest.Wait()
			entry := memdisk.Entry(1, 5, 5, "v")
			require.NoError(t, slow.log.StoreLog(entry))
			outcome := sending(leader, 5, entry)
			rpc := <-follower.Consumer()
			rpc.Respond(&raft.AppendEntriesResponse{Term: 5, Success: true}, nil)
			time.Sleep(100 * time.Millisecond) // virtual
			early := len(outcome)
			close(hang)
			require.NoError(t, slow.log.AwaitSynced(1))
			require.NoError(t, (<-outcome).Error)
			require.Zero(t, early, "before the sync of %s", slow.id)
		}
	})
}

// raft never sees a commit index beyond the request. HeardCommit does, but only with the frame codec.
func TestCommitIndexPassedToRaftIsCappedAtTheRequestsLastEntry(t *testing.T) {
	withPair(t, func(t *testing.T, leader, follower *Transport) {
		req, sent := request(5), make(chan error, 1)
		req.LeaderCommitIndex = 50
		go func() { sent <- leader.AppendEntries("n1", "", req, &raft.AppendEntriesResponse{}) }()
		rpc := <-follower.Consumer()
		require.EqualValues(t, 9, rpc.Command.(*raft.AppendEntriesRequest).LeaderCommitIndex)
		rpc.Respond(&raft.AppendEntriesResponse{}, nil)
		require.NoError(t, <-sent)
		require.EqualValues(t, 50, follower.HeardCommit())
	})
}
