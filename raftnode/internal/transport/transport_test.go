package transport

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"trivet/raftnode/internal/memdisk"
	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftstore"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// heartbeatPair returns the transport of n1, whose stores are at term 5, and one of n2 to send from.
func heartbeatPair(t *testing.T) (n1 *Transport, n2 *Transport) {
	sn := memnet.New()
	port := func(id string) *peer.Port {
		p := peer.NewPort(sn.Listen(id), "c1", id, slog.New(slog.DiscardHandler))
		p.Address = func(to string) (string, error) { return memnet.Addr(to), nil }
		p.Silence = 250 * time.Millisecond
		p.DialTo = func(ctx context.Context, address string) (net.Conn, error) { return sn.Dial(ctx, id, address) }
		t.Cleanup(p.Close)
		return p
	}
	p1, p2 := port("n1"), port("n2")
	p1.Serve = func(_ peer.Caller, c net.Conn) { io.Copy(io.Discard, c) }
	defer p1.Start()
	return transportsOver(t, p1, p2)
}

// transportsOver makes the transports of a follower n1 and a leader n2.
func transportsOver(t *testing.T, p1, p2 *peer.Port) (n1 *Transport, n2 *Transport) {
	make := func(p *peer.Port) *Transport {
		stable, err := raftstore.NewStable(memdisk.New(), "stable", func(err error) { t.Error(err) })
		require.NoError(t, err)
		require.NoError(t, stable.SetUint64(raftstore.KeyTerm, 5))
		tr := New(raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: peer.RaftStreams{Port: p}, MaxPool: MaxPool, MaxRPCsInFlight: 1, Timeout: 500 * time.Millisecond, Logger: hclog.NewNullLogger(),
		}), p, 500*time.Millisecond, stable, raftstore.NewLog(memdisk.New(), "the log", time.Second, func(err error) { t.Error(err) }, nil), slog.New(slog.DiscardHandler))
		t.Cleanup(func() {
			p.Cut()
			tr.Close()
		})
		return tr
	}
	n1, n2 = make(p1), make(p2)
	n2.SetState(func() raft.RaftState { return raft.Leader }, func() uint64 { return 0 }, nil)
	return n1, n2
}

// Pooled connections are dead if the voter was restarted since the last election.
func TestVoteRequestIsRetriedIfPooledConnectionsAreDead(t *testing.T) {
	for name, ask := range map[string]func(*Transport) error{
		"pre-vote": func(tr *Transport) error {
			return tr.RequestPreVote("n1", "", &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{})
		},
		"vote": func(tr *Transport) error {
			return tr.RequestVote("n1", "", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				voter, candidate := heartbeatPair(t)
				outcomes := make(chan error, MaxPool)
				var asked []raft.RPC
				for range MaxPool { // at the same time, so that each has a connection
					go func() { outcomes <- ask(candidate) }()
					asked = append(asked, <-voter.Consumer())
				}
				for _, rpc := range asked {
					rpc.Respond(&raft.RequestVoteResponse{}, nil)
					require.NoError(t, <-outcomes)
				}
				port := voter.appends.port
				port.Mu.Lock()
				for c := range port.Conns {
					go c.Close()
				}
				port.Mu.Unlock()
				synctest.Wait()
				go func() { outcomes <- ask(candidate) }()
				select {
				case rpc := <-voter.Consumer():
					rpc.Respond(&raft.RequestVoteResponse{}, nil)
					require.NoError(t, <-outcomes)
				case err := <-outcomes:
					t.Fatal("the voter was not asked:", err)
				}
			})
		})
	}
}

func TestAVoterThatIsDownIsDialedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, candidate := heartbeatPair(t)
		dials, refused := 0, errors.New("connection refused")
		candidate.appends.port.DialTo = func(context.Context, string) (net.Conn, error) {
			dials++
			return nil, refused
		}
		require.ErrorIs(t, candidate.RequestVote("n1", "", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{}), refused)
		require.Equal(t, 1, dials)
	})
}

// raft runs before NewRaft returns. Its messages must wait until then, because resolving an address needs raft.
func TestOutgoingRaftRPCsBlockUntilSetStateOrClose(t *testing.T) {
	for name, send := range map[string]func(*Transport) error{
		"pre-vote": func(tr *Transport) error {
			return tr.RequestPreVote("n2", "", &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{})
		},
		"vote": func(tr *Transport) error {
			return tr.RequestVote("n2", "", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{})
		},
		"entries": func(tr *Transport) error {
			return tr.AppendEntries("n2", "", &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
		},
		"snapshot": func(tr *Transport) error {
			return tr.InstallSnapshot("n2", "", &raft.InstallSnapshotRequest{Term: 5}, &raft.InstallSnapshotResponse{}, strings.NewReader(""))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n1, _ := heartbeatPair(t)
				done := make(chan error, 1)
				go func() { done <- send(n1) }()
				time.Sleep(time.Minute) // virtual
				require.Empty(t, done, "it was sent")
				n1.SetState(func() raft.RaftState { return raft.Follower }, func() uint64 { return 0 }, nil)
				require.Error(t, <-done, "n2 does not listen")

				closed, _ := heartbeatPair(t)
				go func() { done <- send(closed) }()
				synctest.Wait()
				closed.Close()
				require.ErrorIs(t, <-done, raft.ErrTransportShutdown)
			})
		})
	}
}

// Only a current-term heartbeat to a follower may bypass raft's main goroutine.
func TestOnlyCurrentTermHeartbeatsBypassRaftsMainGoroutine(t *testing.T) {
	for _, c := range []struct {
		name   string
		state  raft.RaftState
		term   uint64
		bypass bool
	}{
		{"the present term, a follower", raft.Follower, 5, true},
		{"a new term, a follower", raft.Follower, 6, false},
		{"an old term, a follower", raft.Follower, 4, false},
		{"a new term, a leader (raft issue 695)", raft.Leader, 6, false},
		{"the present term, a candidate", raft.Candidate, 5, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n1, n2 := heartbeatPair(t)
				n1.SetState(func() raft.RaftState { return c.state }, func() uint64 { return 0 }, nil)
				response := func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{Term: 5}, nil) }
				bypassed := false
				n1.SetHeartbeatHandler(func(rpc raft.RPC) {
					bypassed = true
					response(rpc)
				})
				queued := false
				ended := make(chan struct{})
				go func() { // in place of raft's main goroutine
					defer close(ended)
					select {
					case rpc := <-n1.Consumer():
						queued = true
						response(rpc)
					case <-n1.Stop:
					}
				}()
				req := &raft.AppendEntriesRequest{Addr: []byte("n2"), ID: []byte("n2"), Term: c.term}
				require.NoError(t, n2.AppendEntries("n1", "", req, &raft.AppendEntriesResponse{}))
				require.Equal(t, c.bypass, bypassed)
				require.Equal(t, !c.bypass, queued)
				n1.Close()
				<-ended
			})
		})
	}
}

// Members are addressed by ID, so that votes and leaders survive a change of address.
func TestTransportAddressesMembersByID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, _ := heartbeatPair(t)
		require.EqualValues(t, "n1", n1.LocalAddr())
		require.EqualValues(t, "n7", n1.EncodePeer("n7", "10.0.0.7:7171"))
		require.EqualValues(t, "n7", n1.DecodePeer([]byte("n7")))
		require.Error(t, n1.TimeoutNow("n2", "", nil, nil))
	})
}

// A request commits only the entries that it covers, over either transport.
func TestAppendEntriesCommitsNothingBeyondItsLastEntryOnEitherTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, n2 := heartbeatPair(t)
		n1.SetState(func() raft.RaftState { return raft.Follower }, func() uint64 { return 0 }, nil)
		commits := make(chan uint64, 1)
		go func() { // in place of raft's main goroutine
			for {
				select {
				case rpc := <-n1.Consumer():
					commits <- rpc.Command.(*raft.AppendEntriesRequest).LeaderCommitIndex
					rpc.Respond(&raft.AppendEntriesResponse{Term: 5, Success: true}, nil)
				case <-n1.Stop:
					return
				}
			}
		}()
		req := func(entries ...*raft.Log) *raft.AppendEntriesRequest {
			return &raft.AppendEntriesRequest{
				Addr: []byte("n2"), ID: []byte("n2"), Term: 5,
				PrevLogEntry: 5, PrevLogTerm: 5, Entries: entries, LeaderCommitIndex: 9,
			}
		}
		send := map[string]func(*raft.AppendEntriesRequest) error{
			"by a stream of entries": func(r *raft.AppendEntriesRequest) error {
				return n2.appends.append(n2.begin("n1", r.Term), r, &raft.AppendEntriesResponse{}) // past the sender's own check
			},
			"by raft's transport": func(r *raft.AppendEntriesRequest) error {
				return n2.NetworkTransport.AppendEntries("n1", "n1", r, &raft.AppendEntriesResponse{})
			},
		}
		for name, send := range send {
			require.NoError(t, send(req()), name)
			require.EqualValues(t, 5, <-commits, name)
			require.NoError(t, send(req(memdisk.Entry(6, 5, 5, "a"), memdisk.Entry(7, 5, 5, "b"))), name)
			require.EqualValues(t, 7, <-commits, name)
			require.ErrorContains(t, send(req(&raft.Log{Index: 6, Term: 5})), "carries no checksum", name)
		}
	})
}
