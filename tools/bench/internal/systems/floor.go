package systems

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"trivet/bench/internal/floor"
	"trivet/bench/internal/load"
)

// Floor is processes that only pass a put on and sync it (package floor). It is no store, and so not among All: it has no
// reads, and takes the puts of one client.
type Floor struct {
	// Copies is how many processes write each put, one or more. Two of three members are enough to commit one.
	Copies int
	// Raft has hashicorp/raft pass them on (package bareraft). That needs two copies or more.
	Raft bool
}

func (f Floor) Name() string {
	if f.Raft {
		return fmt.Sprintf("raft%d", f.Copies)
	}
	return fmt.Sprintf("floor%d", f.Copies)
}

func (Floor) Ways() []string                          { return []string{"go"} }
func (Floor) Version(context.Context) (string, error) { return "devel", nil }

// floorCluster has the followers first, and then the leader.
type floorCluster struct {
	*processes
	leader string // its address
}

func (f Floor) Start(ctx context.Context, env Env) (Cluster, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	addresses := make([]string, f.Copies)
	for i := range addresses {
		port, err := env.Port()
		if err != nil {
			return nil, err
		}
		addresses[i] = fmt.Sprintf("127.0.0.1:%d", port)
	}
	c := &floorCluster{leader: addresses[f.Copies-1]}
	c.processes, err = startAll(len(addresses), func(i int) (*process, error) {
		n := floorNode{File: filepath.Join(env.Dir, fmt.Sprintf("n%d", i+1)), Address: addresses[i], Raft: f.Raft}
		if n.Address == c.leader {
			n.Leads, n.Followers = true, addresses[:i]
		}
		return n.start(ctx, self)
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

func (c *floorCluster) Leader(context.Context) (int, error)       { return c.Nodes() - 1, nil }
func (c *floorCluster) Snapshot(context.Context, io.Writer) error { return ErrUnsupported }

// Load has nothing to do, since no keys are kept.
func (c *floorCluster) Load(context.Context, int, int, int) error { return nil }

func (c *floorCluster) Open(_ context.Context, way string, _ Options) (Client, error) {
	if way != "go" {
		return nil, fmt.Errorf("floor is not spoken to by %q", way)
	}
	leader, err := detached(net.Dial("tcp", c.leader))
	if err != nil {
		return nil, err
	}
	if err := leader.SetTimeout(floorTime); err != nil {
		return nil, errors.Join(err, leader.Close())
	}
	return floorClient{leader, floor.NewClient(leader)}, nil
}

// floorTime is how long a client waits for the leader. Its calls block, and so do not see the end of their context.
const floorTime = 10 * time.Second

// ErrFloorRow is the error of whatever Floor is asked for and does not do.
var ErrFloorRow = errors.New("floor takes only puts, of one client and without pauses: use rows like put-1 and put-64")

type floorClient struct {
	leader floor.Socket
	client *floor.Client
}

func (c floorClient) Close() error {
	c.client.Close()
	return c.leader.Close()
}

func (floorClient) Watch(context.Context, int, func(), func(int)) error { return ErrFloorRow }

func (c floorClient) Caller(int) (Caller, error) {
	c.client.AddCaller()
	return &floorCaller{client: c.client}, nil
}

type floorCaller struct {
	client *floor.Client
	key    []byte
}

func (c *floorCaller) Put(_ context.Context, key int, value []byte) error {
	c.key = load.AppendKey(c.key[:0], key)
	return c.client.Put(c.key, value)
}

func (*floorCaller) Close() error                                     { return nil }
func (*floorCaller) Get(context.Context, int) error                   { return ErrFloorRow }
func (*floorCaller) StaleGet(context.Context, int) error              { return ErrFloorRow }
func (*floorCaller) Scan(context.Context, int, int) error             { return ErrFloorRow }
func (*floorCaller) Txn(context.Context, int, int, int, []byte) error { return ErrFloorRow }
