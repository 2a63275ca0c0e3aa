package etcdapi

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// fakeMember is a real store without Raft, for virtual time. Methods that it lacks panic.
type fakeMember struct {
	Node
	data *store.Store
	// Writes wait for commits to be set. While cutOff is set, there is no leader and only stale reads succeed.
	commits, cutOff atomic.Bool
	panics          atomic.Bool // in Cluster
	applying        sync.Mutex
	// failNext is the result of the next write, if set.
	failNext atomic.Pointer[trivetpb.Problem]
	unixMS   atomic.Uint64
}

func (*fakeMember) ID() string               { return "n1" }
func (*fakeMember) ClusterID() string        { return "c1" }
func (*fakeMember) Term() uint64             { return 1 }
func (*fakeMember) FollowClosely()           {}
func (*fakeMember) Lagging() bool            { return false }
func (*fakeMember) WallTime() store.WallTime { return store.WallTime{} }
func (n *fakeMember) ReachesLeader() bool    { return !n.cutOff.Load() }
func (n *fakeMember) Store() *store.Store    { return n.data }

func (n *fakeMember) Status() raftnode.Status {
	if n.cutOff.Load() {
		return raftnode.Status{}
	}
	return raftnode.Status{Leader: "n1"}
}

func (n *fakeMember) Ready(uint64) []string {
	if n.cutOff.Load() {
		return []string{"no leader"}
	}
	return nil
}

func (n *fakeMember) AwaitRead(ctx context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
	if n.data.Loading() {
		return raftnode.Proof{}, store.NotLoaded()
	}
	return raftnode.Proof{Consistency: o.Consistency, Time: store.WallTime{MajorityMS: n.unixMS.Load()}}, until(ctx, func() bool { return o.Consistency == raftnode.Stale || !n.cutOff.Load() })
}

func (n *fakeMember) Propose(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	if p := n.failNext.Swap(nil); p != nil {
		return slices.Repeat([]*trivetpb.Result{{Problem: p}}, len(commands)), nil
	}
	if err := until(ctx, func() bool { return n.commits.Load() && !n.cutOff.Load() }); err != nil {
		// A real member also reports this in the results.
		return slices.Repeat([]*trivetpb.Result{{Problem: &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT}}}, len(commands)), nil
	}
	return n.apply(commands...)
}

func (n *fakeMember) apply(commands ...*trivetpb.Command) ([]*trivetpb.Result, error) {
	n.applying.Lock()
	defer n.applying.Unlock()
	return n.data.Apply(n.data.Index()+1, &trivetpb.Entry{UnixMs: n.unixMS.Load(), Commands: commands})
}

func until(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// commit applies a command that another member has proposed.
func (v *virtualServer) commit(t *testing.T, c *trivetpb.Command) *trivetpb.Result {
	results, err := v.member.apply(c)
	require.NoError(t, err)
	require.Nil(t, results[0].Problem)
	return results[0]
}

func (v *virtualServer) put(t *testing.T, key string) (revision int64) {
	return int64(v.commit(t, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: putOp(&pb.PutRequest{Key: []byte(key)})}}).Revision)
}

// team creates a token that may write all keys, and returns a context that presents it.
func (v *virtualServer) team(t *testing.T, name string) (_ context.Context, revoke func()) {
	var random [32]byte
	copy(random[:], name)
	secret, hash := access.Secret(random)
	token := &trivetpb.APIToken{Name: name, Hash: hash[:], Rules: []*trivetpb.AccessRule{{Right: access.Write}}}
	v.commit(t, &trivetpb.Command{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{Token: token}}})
	return metadata.AppendToOutgoingContext(t.Context(), "token", secret), func() {
		v.commit(t, &trivetpb.Command{Command: &trivetpb.Command_TokenRevoke{TokenRevoke: &trivetpb.TokenRevoke{Id: access.IDOf(hash[:])}}})
	}
}

// watch opens a stream and requests one watch.
func (v *virtualServer) watch(ctx context.Context, t *testing.T, key string, from int64) pb.Watch_WatchClient {
	stream, err := pb.NewWatchClient(v.conn).Watch(ctx)
	require.NoError(t, err)
	create := &pb.WatchCreateRequest{Key: []byte(key), StartRevision: from}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv reports failures
	return stream
}

func next[T any](t *testing.T, stream interface{ Recv() (T, error) }) T {
	t.Helper()
	m, err := stream.Recv()
	require.NoError(t, err)
	return m
}

// endOf reads a stream to its end and returns the error.
func endOf[T any](stream interface{ Recv() (T, error) }) (err error) {
	for err == nil {
		_, err = stream.Recv()
	}
	return err
}

func (m *fakeMember) Cluster(context.Context) (raftnode.ClusterStatus, error) {
	if m.panics.Load() {
		panic("a bug")
	}
	return raftnode.ClusterStatus{Leader: "n1", Members: []raftnode.Member{{ID: "n1"}, {ID: "n2"}}}, nil
}

func (*fakeMember) Transfer(_ context.Context, to string) (string, error) { return to, nil }
