package bareraft

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"trivet/bench/internal/floor"
)

const (
	leaderID = "leader"
	// never is longer than any run.
	never = 10000 * time.Hour
	// readBytes is what a follower reads at once: a batch of 256 usual puts.
	readBytes = 128 << 10
)

// node is what leader and follower have in common.
type node struct {
	raft      *raft.Raft
	log       *log
	transport *transport
}

// start starts a leader if there are followers, and otherwise a follower. Each has a configuration as its first entry, so the leader
// begins with the second. A follower's names only itself, which does not matter, since it never stands for election.
func start(id raft.ServerID, disk Disk, followers []io.ReadWriter) (*node, error) {
	config := raft.DefaultConfig()
	config.LocalID, config.LogLevel = id, "error"
	config.PreVoteDisabled, config.NoLegacyTelemetry, config.BatchApplyCh = true, true, true
	config.SnapshotInterval, config.LeaderLeaseTimeout = never, config.HeartbeatTimeout
	if len(followers) == 0 {
		config.HeartbeatTimeout, config.ElectionTimeout = never, never
	}
	address, addresses := raft.NewInmemTransport(raft.ServerAddress(id))
	n := &node{log: newLog(disk)}
	n.transport = &transport{InmemTransport: addresses, log: n.log, followers: map[raft.ServerID]*stream{}, received: make(chan raft.RPC)}
	voters := []raft.Server{{ID: id, Address: address}}
	for i, conn := range followers {
		name := fmt.Sprint("follower ", i+1)
		voters = append(voters, raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(name)})
		n.transport.followers[raft.ServerID(name)] = &stream{conn: conn}
	}
	stable, snapshots := raft.NewInmemStore(), raft.NewDiscardSnapshotStore()
	err := raft.BootstrapCluster(config, n.log, stable, snapshots, n.transport, raft.Configuration{Servers: voters})
	if err == nil {
		n.raft, err = raft.NewRaft(config, noState{}, n.log, stable, snapshots, n.transport)
	}
	if err != nil {
		n.log.close()
		return nil, err
	}
	return n, nil
}

func (n *node) close() {
	_ = n.raft.Shutdown().Error() // which is always nil
	n.log.close()
}

// noState is a raft.FSM that does nothing.
type noState struct{}

func (noState) Apply(*raft.Log) any                 { return nil }
func (noState) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }
func (noState) Restore(io.ReadCloser) error         { return errors.ErrUnsupported }

// Follow writes what the leader sends, until that closes the connection.
func Follow(leader io.ReadWriter, disk Disk) error {
	n, err := start("follower", disk, nil)
	if err != nil {
		return err
	}
	defer n.close()
	requests, reply, synced := bufio.NewReaderSize(leader, readBytes), make(chan raft.RPCResponse, 1), []byte{0}
	for {
		req, err := readRequest(requests)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		n.transport.received <- raft.RPC{Command: req, RespChan: reply}
		if answer := <-reply; answer.Error != nil || !answer.Response.(*raft.AppendEntriesResponse).Success {
			return errors.Join(fmt.Errorf("bareraft: the entries after %d were refused", req.PrevLogEntry), answer.Error)
		}
		if err := n.log.awaitSynced(lastIndex(req)); err != nil {
			return err
		}
		if _, err := leader.Write(synced); err != nil {
			return err
		}
	}
}

// Leader serves one client after the other.
type Leader struct{ node *node }

// NewLeader returns a leader of one follower or more, after an election timeout of one to two seconds. It must be closed.
// The disk and the connections stay the caller's to close.
func NewLeader(disk Disk, followers ...io.ReadWriter) (*Leader, error) {
	if len(followers) == 0 {
		return nil, errors.New("bareraft: a leader needs a follower, or it would not wait for its own disk")
	}
	n, err := start(leaderID, disk, followers)
	if err != nil {
		return nil, err
	}
	<-n.raft.LeaderCh()
	return &Leader{n}, nil
}

// Serve answers the batches of a client, as floor.Serve does. Each is a log entry. After an error the Leader must not be used again.
func (l *Leader) Serve(client io.ReadWriter) error {
	return floor.Serve(client, func(batch []byte) error {
		err := l.node.raft.Apply(bytes.Clone(batch), 0).Error()
		return cmp.Or(l.node.transport.failure(), err)
	})
}

// Close ends the Leader, once the requests to followers that are under way have ended.
func (l *Leader) Close() { l.node.close() }
