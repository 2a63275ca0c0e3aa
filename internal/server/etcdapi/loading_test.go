package etcdapi

import (
	"bytes"
	"io"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// whileLoading installs the member's own snapshot, and calls f between the drop and the load.
func (v *virtualServer) whileLoading(t *testing.T, f func()) {
	data := v.member.data
	view, err := data.View(0)
	require.NoError(t, err)
	var file bytes.Buffer
	require.NoError(t, view.WriteSnapshot(&file))
	view.Close()
	data.SetLoadOptions(store.LoadOptions{LargeBytes: 1, Dropped: func(func() int) { f() }})
	require.NoError(t, data.Install(bytes.NewReader(file.Bytes()), func() (io.ReadCloser, error) { return io.NopCloser(&file), nil }))
}

// Clients resume a stream after Unavailable, but do not resume a canceled watch.
func TestLaggingWatchResumesAfterASnapshotLoad(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		const puts = 40
		first := int64(v.member.data.Revision()) + 1
		stream := v.watch(v.ctx, t, "k", first)
		require.True(t, next(t, stream).Created)
		for range puts { // more than the connection buffers
			v.commit(t, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: putOp(&pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)})}})
		}
		synctest.Wait()
		wanted := first
		receive := func() error {
			for wanted < first+puts {
				r, err := stream.Recv()
				if err != nil {
					return err
				}
				require.False(t, r.Canceled, r.CancelReason)
				for _, e := range r.Events {
					require.Equal(t, wanted, e.Kv.ModRevision)
					wanted++
				}
			}
			return nil
		}
		v.whileLoading(t, func() { require.Equal(t, codes.Unavailable, status.Code(receive())) })
		stream = v.watch(v.ctx, t, "k", wanted)
		require.NoError(t, receive())
	})
}

// A client resumes from the revision in the response to its create request. The revision of a state that was
// dropped for a load is usually compacted.
func TestNoWatchIsCreatedDuringASnapshotLoad(t *testing.T) {
	for _, from := range []int64{0, 2} {
		t.Run("from="+strconv.FormatInt(from, 10), func(t *testing.T) {
			withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
				require.True(t, next(t, v.watch(v.ctx, t, "k", 0)).Created) // the member has caught up once
				v.whileLoading(t, func() {
					r, err := v.watch(v.ctx, t, "k", from).Recv()
					require.Equal(t, codes.Unavailable, status.Code(err), r)
				})
				require.True(t, next(t, v.watch(v.ctx, t, "k", from)).Created)
			})
		})
	}
}

// A quiet watch would otherwise resume from its last event, which may have been compacted long ago.
func TestIdleWatchesGetProgressBeforeASnapshotLoadEndsTheStream(t *testing.T) {
	for name, busy := range map[string]bool{"by a new watch": false, "by a watch that is behind": true} {
		t.Run(name, func(t *testing.T) {
			withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
				stream := v.watch(v.ctx, t, "quiet", 0)
				quiet := next(t, stream)
				create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}
				if busy {
					require.NoError(t, stream.Send(create))
					require.True(t, next(t, stream).Created)
					for range 40 { // more than the connection buffers
						v.commit(t, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: putOp(&pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)})}})
					}
				}
				revision := v.put(t, "other")
				synctest.Wait()
				v.compactTo(t, quiet.Header.Revision+1)
				v.whileLoading(t, func() {
					if !busy {
						require.NoError(t, stream.Send(create))
					}
					r, err := stream.Recv()
					for ; err == nil; r, err = stream.Recv() {
						if r.WatchId == quiet.WatchId {
							quiet = r
						} else {
							require.NotEmpty(t, r.Events, "a watch that is behind must not advance")
						}
					}
					require.Equal(t, codes.Unavailable, status.Code(err))
					require.Equal(t, revision, quiet.Header.Revision)
				})
			})
		})
	}
}

func (v *virtualServer) compactTo(t *testing.T, revision int64) {
	v.commit(t, &trivetpb.Command{Command: &trivetpb.Command_Compact{Compact: &trivetpb.Compact{Revision: uint64(revision)}}})
	require.EqualValues(t, revision, v.member.data.Stats().CompactRevision)
}

// Many programs read the first event of every response.
func TestWatchThatCanResumeGetsNoEmptyResponseWhenItsStreamEnds(t *testing.T) {
	for _, end := range []string{"shutdown", "snapshot load"} {
		t.Run(end, func(t *testing.T) {
			withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
				active := v.watch(v.ctx, t, "k", 0)
				require.True(t, next(t, active).Created)
				v.put(t, "k")
				require.NotEmpty(t, next(t, active).Events)
				revision := v.put(t, "other")
				quiet := v.watch(v.ctx, t, "quiet", 0)
				require.True(t, next(t, quiet).Created)
				v.compactTo(t, revision) // both watches resume exactly here
				v.put(t, "other")
				synctest.Wait()
				requireEnd := func(stream pb.Watch_WatchClient) {
					r, err := stream.Recv()
					require.Equal(t, codes.Unavailable, status.Code(err), r)
				}
				if end == "shutdown" {
					require.NoError(t, v.Shutdown(t.Context()))
					requireEnd(active)
					requireEnd(quiet)
					return
				}
				v.whileLoading(t, func() {
					for _, stream := range []pb.Watch_WatchClient{active, quiet} {
						require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("new")}}}))
						requireEnd(stream)
					}
				})
			})
		})
	}
}
