package etcdapi

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

// lock requests the lock "l" with a lease, which it grants if necessary. The channel receives the outcome.
func (v *virtualServer) lock(ctx context.Context, lease int64) chan error {
	v.member.commits.Store(true)
	_, _ = pb.NewLeaseClient(v.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: 600})
	done := make(chan error, 1)
	go func() {
		_, err := v3lockpb.NewLockClient(v.conn).Lock(ctx, &v3lockpb.LockRequest{Name: []byte("l"), Lease: lease})
		done <- err
	}()
	synctest.Wait()
	return done
}

func (v *virtualServer) unlock(t *testing.T, key string) {
	_, err := v3lockpb.NewLockClient(v.conn).Unlock(v.ctx, &v3lockpb.UnlockRequest{Key: []byte(key)})
	require.NoError(t, err)
}

func (v *virtualServer) exists(key string) bool {
	synctest.Wait()
	_, found, _ := v.member.data.Get([]byte(key))
	return found
}

func TestCallsThatRequireALeaderEndWithoutOne(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		ctx := clientv3.WithRequireLeader(v.ctx)
		require.NoError(t, <-v.lock(ctx, 1))
		waiter, watch, patient := v.lock(ctx, 2), v.watch(ctx, t, "k", 0), v.watch(v.ctx, t, "k", 0)
		renewals, err := pb.NewLeaseClient(v.conn).LeaseKeepAlive(ctx)
		require.NoError(t, err)
		health, err := healthpb.NewHealthClient(v.conn).Watch(t.Context(), &healthpb.HealthCheckRequest{})
		require.NoError(t, err)
		require.Equal(t, healthpb.HealthCheckResponse_SERVING, next(t, health).Status)
		synctest.Wait()

		v.member.cutOff.Store(true)
		require.NoError(t, renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
		_, err = pb.NewKVClient(v.conn).Range(ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
		require.ErrorIs(t, err, rpctypes.ErrGRPCNoLeader)
		for _, err := range []error{endOf(renewals), endOf(watch), <-waiter} {
			require.ErrorIs(t, err, rpctypes.ErrGRPCNoLeader)
		}
		require.Equal(t, healthpb.HealthCheckResponse_NOT_SERVING, next(t, health).Status)

		time.Sleep(time.Minute)
		v.member.cutOff.Store(false)
		time.Sleep(2 * dequeueWait)
		require.False(t, v.exists("l/2"), "the waiter is removed after the partition")
		v.put(t, "k")
		require.True(t, next(t, patient).Created)
		require.Len(t, next(t, patient).Events, 1)
	})
}

func TestCanceledLockWaiterLeavesTheQueue(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		require.NoError(t, <-v.lock(v.ctx, 1))
		impatient, giveUp := context.WithCancel(v.ctx)
		team, revoke := v.team(t, "shop")
		v.lock(impatient, 2)
		revoked := v.lock(team, 3)
		v.lock(impatient, 4)
		retried, expired := v.lock(v.ctx, 4), v.lock(v.ctx, 5)
		giveUp()
		revoke()
		require.ErrorIs(t, <-revoked, rpctypes.ErrGRPCInvalidAuthToken)
		require.False(t, v.exists("l/2") || v.exists("l/3"))
		require.True(t, v.exists("l/4"), "the retry has taken over the key")
		require.Empty(t, retried)

		end := func(lease int64) {
			_, err := pb.NewLeaseClient(v.conn).LeaseRevoke(v.ctx, &pb.LeaseRevokeRequest{ID: lease})
			require.NoError(t, err)
		}
		end(1)
		require.NoError(t, <-retried)
		end(5)
		end(4)
		require.ErrorContains(t, <-expired, "expired")
	})
}

func TestLateCommitOfATimedOutCampaignDoesNotAffectItsRetry(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		require.NoError(t, <-v.lock(v.ctx, 1))
		_, err := pb.NewLeaseClient(v.conn).LeaseGrant(v.ctx, &pb.LeaseGrantRequest{ID: 2, TTL: 600})
		require.NoError(t, err)
		v.member.commits.Store(false)
		ctx, cancel := context.WithTimeout(v.ctx, 50*time.Millisecond)
		defer cancel()
		_, err = v3electionpb.NewElectionClient(v.conn).Campaign(ctx, &v3electionpb.CampaignRequest{Name: []byte("l"), Lease: 2, Value: []byte("old")})
		require.Error(t, err)

		retry := v.lock(v.ctx, 2) // overtakes the first write
		revision := v.member.data.Revision()
		time.Sleep(requestTimeout)
		require.Equal(t, revision, v.member.data.Revision())
		v.unlock(t, "l/1")
		require.NoError(t, <-retry)
	})
}

func TestDelayedCleanupOfACanceledLockCallKeepsTheHoldersKey(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		require.NoError(t, <-v.lock(v.ctx, 1))
		retry := v.lock(v.ctx, 2)
		// The first call arrives last, and its member learns only later that the client has left.
		abandoned, giveUp := context.WithCancel(v.ctx)
		v.lock(abandoned, 2)
		v.member.commits.Store(false)
		giveUp()
		synctest.Wait()
		v.member.commits.Store(true)
		v.unlock(t, "l/1")
		require.NoError(t, <-retry)
		time.Sleep(requestTimeout)
		require.True(t, v.exists("l/2"))
	})
}

func TestElectionObserveReportsEveryLeaderAndProclaimedValue(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		v.member.commits.Store(true)
		e, name := v3electionpb.NewElectionClient(v.conn), []byte("e")
		observer, err := e.Observe(v.ctx, &v3electionpb.LeaderRequest{Name: name})
		require.NoError(t, err)
		synctest.Wait()
		for _, candidate := range []string{"a", "b"} {
			won, err := e.Campaign(v.ctx, &v3electionpb.CampaignRequest{Name: name, Value: []byte(candidate)})
			require.NoError(t, err)
			proclaim := &v3electionpb.ProclaimRequest{Leader: won.Leader, Value: []byte(candidate + "2")}
			_, err = e.Proclaim(v.ctx, proclaim)
			require.NoError(t, err)
			_, err = e.Resign(v.ctx, &v3electionpb.ResignRequest{Leader: won.Leader})
			require.NoError(t, err)
			_, err = e.Proclaim(v.ctx, proclaim)
			require.ErrorContains(t, err, "not leader")
		}
		for _, want := range []string{"a", "a2", "b", "b2"} {
			require.Equal(t, want, string(next(t, observer).Kv.Value))
		}
	})
}

func TestShutdownEndsLockWaitersAndSendsIdleWatchesProgress(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		quiet := v.watch(v.ctx, t, "quiet", 0)
		require.True(t, next(t, quiet).Created)
		require.NoError(t, <-v.lock(v.ctx, 1))
		waiter := v.lock(v.ctx, 2)
		observer, err := v3electionpb.NewElectionClient(v.conn).Observe(v.ctx, &v3electionpb.LeaderRequest{Name: []byte("l")})
		require.NoError(t, err)
		next(t, observer)
		revision := v.put(t, "other")
		v.compactTo(t, revision)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, v.Shutdown(ctx))
		require.GreaterOrEqual(t, next(t, quiet).Header.Revision, revision)
		for _, err := range []error{endOf(quiet), endOf(observer), <-waiter} {
			require.ErrorIs(t, err, rpctypes.ErrGRPCStopped)
		}
		require.True(t, v.exists("l/1"))
		require.False(t, v.exists("l/2"))
	})
}

func TestWatchFromNowWaitsForTheLogToBeReplayed(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		v.member.cutOff.Store(true)
		watch := v.watch(v.ctx, t, "k", 0)
		time.Sleep(time.Minute)
		replayed := v.put(t, "k")
		v.member.cutOff.Store(false)
		require.Equal(t, replayed, next(t, watch).Header.Revision)
		require.Equal(t, v.put(t, "k"), next(t, watch).Events[0].Kv.ModRevision)
	})
}

func TestTxnLeaseComparisonMatchesANegativeLeaseID(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		require.NoError(t, <-v.lock(v.ctx, -5))
		for result, want := range map[pb.Compare_CompareResult]bool{pb.Compare_EQUAL: true, pb.Compare_NOT_EQUAL: false} {
			resp, err := pb.NewKVClient(v.conn).Txn(v.ctx, &pb.TxnRequest{Compare: []*pb.Compare{
				{Key: []byte("l/-5"), Target: pb.Compare_LEASE, Result: result, TargetUnion: &pb.Compare_Lease{Lease: -5}},
			}})
			require.NoError(t, err)
			require.Equal(t, want, resp.Succeeded)
		}
	})
}

func TestWatchFromTheCompactRevisionGetsItsDeletesOrACompactionError(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		v.member.commits.Store(true)
		kv := pb.NewKVClient(v.conn)
		deleteAndWatch := func(others int) (int64, *pb.WatchResponse) {
			v.put(t, "k")
			for i := range others {
				v.put(t, strings.Repeat("k", 4000+i))
			}
			deleted, err := kv.DeleteRange(v.ctx, &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
			require.NoError(t, err)
			_, err = kv.Compact(v.ctx, &pb.CompactionRequest{Revision: deleted.Header.Revision})
			require.NoError(t, err)
			v.put(t, "k")
			watch := v.watch(v.ctx, t, "k", deleted.Header.Revision)
			require.True(t, next(t, watch).Created)
			return deleted.Header.Revision, next(t, watch)
		}
		revision, got := deleteAndWatch(1)
		require.Len(t, got.Events, 1)
		require.Equal(t, clientv3.EventTypeDelete, got.Events[0].Type)
		require.Equal(t, revision, got.Events[0].Kv.ModRevision)
		revision, got = deleteAndWatch(5)
		require.Equal(t, revision+1, got.CompactRevision, "there are too many deletes to keep")
	})
}
