package etcdapi

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"trivet/internal/access"
	"trivet/internal/fair"
	"trivet/internal/trivetpb"
)

func TestUnreadResponsesDelayOnlyLargeResponsesForTheSameToken(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		kv, large := pb.NewKVClient(v.conn), &pb.RangeRequest{Key: []byte("large"), RangeEnd: []byte("m")}
		request, err := proto.Marshal(large)
		require.NoError(t, err)
		var unread *http.Response
		for range 9 {
			unread, err = v.post(pb.KV_Range_FullMethodName, bytes.NewReader(framed(request)))
			require.NoError(t, err)
		}
		_, err = kv.Range(v.ctx, large)
		require.ErrorIs(t, err, errResponseMemory)
		require.Equal(t, "admin", v.HeavyUsers()[0].Name)
		_, err = kv.Range(v.ctx, &pb.RangeRequest{Key: []byte("small")})
		require.NoError(t, err)
		other, _ := v.team(t, "other")
		_, err = kv.Range(other, large)
		require.NoError(t, err)

		for _, free := range []func(){func() { _, _ = io.Copy(io.Discard, unread.Body) }, func() { unread.Body.Close() }} {
			time.AfterFunc(time.Second, free)
			_, err = kv.Range(v.ctx, large)
			require.NoError(t, err, "the call waits for memory")
			synctest.Wait()
			unread, err = v.post(pb.KV_Range_FullMethodName, bytes.NewReader(framed(request)))
			require.NoError(t, err)
		}
	})
}

func TestUnreadWatchesDoNotHoldMemoryForever(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		request, err := proto.Marshal(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte("large"), StartRevision: 2},
		}})
		require.NoError(t, err)
		for range 9 {
			_, err = v.post(pb.Watch_Watch_FullMethodName, bytes.NewReader(framed(request)))
			require.NoError(t, err)
		}
		synctest.Wait()
		kv, large := pb.NewKVClient(v.conn), &pb.RangeRequest{Key: []byte("large"), RangeEnd: []byte("m")}
		_, err = kv.Range(v.ctx, large)
		require.ErrorIs(t, err, errResponseMemory)
		time.Sleep(writeTimeout)
		_, err = kv.Range(v.ctx, large)
		require.NoError(t, err)
	})
}

func TestResponseMemoryIsReleasedIfTheTransportNeverFreesIt(t *testing.T) {
	c := &call{srv: &Server{responses: fair.NewBudget("", 1<<20)}, transport: t.Context()}
	response, err := c.reserveResponse(t.Context(), &pb.StatusResponse{Version: strings.Repeat("v", 2*freeResponseBytes)})
	require.NoError(t, err)
	require.NotZero(t, c.srv.responses.Used())
	_, err = newCodec().Marshal(response)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		runtime.GC()
		return c.srv.responses.Used() == 0
	}, 30*time.Second, 100*time.Millisecond)
}

func TestJSONResponsesHoldTheirMemoryUntilTheyAreRead(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		for path, body := range map[string]string{"kv/range": `{"key":"bGFyZ2U="}`, "watch": `{"create_request":{"key":"bGFyZ2U=","start_revision":2}}`} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			r, err := http.NewRequestWithContext(ctx, "POST", "http://memory/v3/"+path, strings.NewReader(body))
			require.NoError(t, err)
			r.Header.Set("Authorization", v.token)
			resp, err := v.raw.RoundTrip(r)
			require.NoError(t, err)
			synctest.Wait()
			require.Greater(t, v.responses.Used(), int64(1<<20), path)
			go io.Copy(io.Discard, resp.Body)
			synctest.Wait()
			require.Zero(t, v.responses.Used(), path)
		}
	})
}

func TestStreamAndWatchLimitsRejectOnlyTheTokenNameThatExhaustsThem(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		heavy, _ := v.team(t, "heavy")
		for _, b := range []*fair.Budget{v.named.calls, v.watching} {
			synctest.Wait()
			held := b.Limit() - b.Used() - 1
			require.True(t, b.Take("heavy", held))
			require.True(t, next(t, v.watch(heavy, t, "k", 0)).Created)
			require.Equal(t, codes.ResourceExhausted, status.Code(endOf(v.watch(heavy, t, "k", 0))))
			require.True(t, next(t, v.watch(v.ctx, t, "k", 0)).Created)
			b.Release("heavy", held)
		}
	})
}

func TestTokenRevocationFreesTheResourcesOfUnreadStreams(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		team, revoke := v.team(t, "shop")
		v.watch(team, t, "large", 2)
		v.watch(team, t, "quiet", 0)
		synctest.Wait()
		require.NotZero(t, v.responses.Used())
		revoke()
		time.Sleep(2 * revokedGrace)
		require.Zero(t, v.responses.Used()+v.watching.Used()+v.named.calls.Used())
	})
}

func TestLeasesOfOtherTokenNamesAreNotListed(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		v.member.commits.Store(true)
		leases := pb.NewLeaseClient(v.conn)
		for _, name := range []string{"shop", "search"} {
			team, _ := v.team(t, name)
			own, err := leases.LeaseGrant(team, &pb.LeaseGrantRequest{TTL: 60})
			require.NoError(t, err)
			list, err := leases.LeaseLeases(team, &pb.LeaseLeasesRequest{})
			require.NoError(t, err)
			require.Len(t, list.Leases, 1)
			require.Equal(t, own.ID, list.Leases[0].ID)
		}
	})
}

func TestConnectionsFromOneAddressAreLimitedPerTokenName(t *testing.T) {
	s := &Server{conns: fair.NewBudget("", 16), named: callBudgets{calls: fair.NewBudget("", 100)}}
	connect := func(name string) bool {
		near, _ := net.Pipe()
		c := &call{srv: s, conn: newCountedConn(t.Context(), near, s.conns)}
		return c.conn != nil && c.admit(&access.Token{APIToken: &trivetpb.APIToken{Name: name}})
	}
	for i := range 30 {
		require.Equal(t, i < 16, connect("heavy"), i)
	}
	require.True(t, connect("light"))
}
