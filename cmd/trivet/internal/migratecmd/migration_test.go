package migratecmd

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"trivet/client"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/migratecmd/etcdcopy"
	"trivet/internal/trivetpb"
	"trivet/trivettest"
)

// emptyEtcd is a source without keys at a given revision.
type emptyEtcd struct {
	clientv3.KV
	revision int64
}

func (e *emptyEtcd) Get(context.Context, string, ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return &clientv3.GetResponse{Header: &pb.ResponseHeader{Revision: e.revision}}, nil
}

func TestMigrationKeepsTheDestinationRevisionAheadOfTheSource(t *testing.T) {
	var requested []uint64
	var failure error
	source := &emptyEtcd{}
	m := &migration{copier: &etcdcopy.Copier{From: &clientv3.Client{KV: source}}, out: io.Discard}
	m.advance = func(_ context.Context, atLeast uint64) (uint64, error) {
		requested = append(requested, atLeast)
		return max(atLeast, 100), failure
	}
	for _, source.revision = range []int64{7, 99, 100} {
		require.NoError(t, m.advanceRevision(t.Context()))
	}
	require.Equal(t, []uint64{8, 101}, requested)

	source.revision = 200
	for _, failure = range []error{
		&client.Error{Status: http.StatusServiceUnavailable, Outcome: client.NotApplied, Retryable: true},
		&client.Error{Status: http.StatusForbidden},
		&client.Error{Status: http.StatusServiceUnavailable, Code: "upgrading", Retryable: true},
	} {
		err := m.advanceRevision(t.Context())
		require.ErrorIs(t, err, failure)
		require.ErrorContains(t, err, "--keep-revision")
	}
}

func TestABatchSucceedsOnlyIfAppliedInOrder(t *testing.T) {
	put := func(endpoint string, lease int64) error {
		w := newBatchWriter(connect.Credentials{}, []string{endpoint}, time.Minute)
		defer w.close()
		return w.put(t.Context(), []*mvccpb.KeyValue{{Key: []byte("b"), Lease: lease}, {Key: []byte("a")}})
	}
	cluster, err := trivettest.Open(trivettest.Nodes(1))
	require.NoError(t, err)
	defer cluster.Close()
	require.NoError(t, put(cluster.Endpoints()[0], 0))
	require.ErrorContains(t, put(cluster.Endpoints()[0], 42), "lease")

	reordering := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		body, _ := (&trivetpb.BatchResponse{Results: []*trivetpb.Result{{Revision: 3}, {Revision: 2}}}).MarshalVT()
		w.Write(body)
	}))
	defer reordering.Close()
	require.ErrorContains(t, put(reordering.URL, 0), "out of order")
}
