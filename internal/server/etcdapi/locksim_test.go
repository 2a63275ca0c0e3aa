package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// These simulations check mutual exclusion. Clients compete for one name with Lock and Campaign, give up after
// short deadlines, and retry at any member with the same lease. Requests, deadlines, responses and each step
// of a handler are delayed independently, so an abandoned call can start or clean up at any point of its retry.
// TRIVET_SIM_SEEDS=FIRST+COUNT selects the seeds.

// TestSimLockOnOneStoreKeepsMutualExclusion leaves out Raft, and so covers many more schedules.
func TestSimLockOnOneStoreKeepsMutualExclusion(t *testing.T) {
	forSeeds(t, 50, func(t *testing.T, r *random) {
		member := &fakeMember{data: store.New()}
		member.commits.Store(true)
		_, err := member.apply(&trivetpb.Command{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Settings: &trivetpb.Settings{Level: store.Level}}}})
		require.NoError(t, err)
		simulateLock(t, r, member)
	})
}

// TestSimLockOnAClusterKeepsMutualExclusion adds real members, delayed peer messages, partitions and elections.
func TestSimLockOnAClusterKeepsMutualExclusion(t *testing.T) {
	longtest.Skip(t)
	forSeeds(t, 1, func(t *testing.T, r *random) { simulateLock(t, r, startFlakyCluster(t, r)...) })
}

func forSeeds(t *testing.T, count uint64, run func(*testing.T, *random)) {
	var first uint64
	if env := os.Getenv("TRIVET_SIM_SEEDS"); env != "" {
		_, err := fmt.Sscanf(env, "%d+%d", &first, &count)
		require.NoError(t, err, "TRIVET_SIM_SEEDS is FIRST+COUNT")
	}
	for seed := first; seed < first+count && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { run(t, &random{source: rand.New(rand.NewPCG(seed, 0))}) })
		})
	}
}

const (
	simName    = "l"
	simClients = 3
	simRounds  = 4
	// simLimit is the virtual time within which every client must finish.
	simLimit = time.Hour
)

type lockSim struct {
	t *testing.T
	*random
	ctx context.Context // ends at simLimit, or at the first failure
	end context.CancelFunc
	// patience is the longest deadline of a call.
	patience time.Duration
	// delayed and direct have a server for each member. Only the calls under test are delayed.
	delayed, direct []*Server
	// late has the handlers and writes, which outlive their callers.
	late sync.WaitGroup

	mu     sync.Mutex
	holder string
	trace  strings.Builder
}

func simulateLock(t *testing.T, r *random, members ...Node) {
	s := &lockSim{t: t, random: r, patience: time.Second << r.intN(5)}
	s.ctx, s.end = context.WithTimeout(t.Context(), simLimit)
	defer s.end()
	serverOf := func(n Node) *Server {
		srv, err := New(n, Config{Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		return srv
	}
	for _, m := range members {
		s.delayed, s.direct = append(s.delayed, serverOf(delayedMember{m, r, &s.late})), append(s.direct, serverOf(m))
	}
	var clients sync.WaitGroup
	for i := range int64(simClients) {
		clients.Go(func() { s.compete((i + 1) << 8) })
	}
	clients.Wait()
	if errors.Is(s.ctx.Err(), context.DeadlineExceeded) {
		t.Error("the clients made no progress")
	}
	s.end()
	for _, srv := range append(s.delayed, s.direct...) {
		_ = srv.Shutdown(s.ctx)
	}
	time.Sleep(time.Minute / 2) // for the cleanups, which may still start a write
	s.late.Wait()
	if t.Failed() || testing.Verbose() {
		t.Log("\n" + s.trace.String())
	}
}

func (s *lockSim) logf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintln(&s.trace, time.Now().Format("04:05.000"), fmt.Sprintf(format, args...))
}

func (s *lockSim) failf(format string, args ...any) {
	s.t.Errorf(format, args...)
	s.end()
}

// insist repeats an idempotent call until it succeeds or fails with the error that means it already has.
func (s *lockSim) insist(already error, call func(context.Context, *Server) error) {
	for s.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		err := call(ctx, s.direct[s.intN(len(s.direct))])
		cancel()
		if err == nil || errors.Is(err, already) {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// compete is one client. It uses the leases from the given ID on.
func (s *lockSim) compete(lease int64) {
	for rounds := simRounds; rounds > 0 && s.ctx.Err() == nil; lease++ {
		s.insist(rpctypes.ErrGRPCLeaseExist, func(ctx context.Context, srv *Server) error {
			_, err := srv.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: int64(2 * simLimit / time.Second)})
			return err
		})
		for reusable := true; reusable && rounds > 0; rounds-- {
			leader := s.acquire(lease)
			if leader == nil {
				break
			}
			s.hold(string(leader.Key))
			reusable = s.release(leader)
		}
		s.insist(rpctypes.ErrGRPCLeaseNotFound, func(ctx context.Context, srv *Server) error {
			_, err := srv.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease})
			return err
		})
	}
}

// acquire retries until it holds the name, or occasionally gives up and returns nil. After Lock, only Key is set.
func (s *lockSim) acquire(lease int64) *v3electionpb.LeaderKey {
	for s.ctx.Err() == nil && s.intN(30) > 0 {
		campaign := s.intN(2) == 0
		leader, err := s.call(fmt.Sprintf("acquire %x", lease), func(ctx context.Context, srv *Server) (*v3electionpb.LeaderKey, error) {
			if campaign {
				resp, err := elections{srv: srv}.Campaign(ctx, &v3electionpb.CampaignRequest{Name: []byte(simName), Lease: lease, Value: []byte("v")})
				return resp.GetLeader(), err
			}
			resp, err := locks{srv: srv}.Lock(ctx, &v3lockpb.LockRequest{Name: []byte(simName), Lease: lease})
			return &v3electionpb.LeaderKey{Key: resp.GetKey()}, err
		})
		if err == nil {
			return leader
		}
	}
	return nil
}

// hold checks that nobody else acquires the name for a while, and that the key is then still first.
func (s *lockSim) hold(key string) {
	s.logf("%s holds", key)
	if other := s.swapHolder(key); other != "" {
		s.failf("%s and %s both hold the lock", other, key)
	}
	defer s.swapHolder("")
	time.Sleep(s.upTo(6 * time.Second))
	s.insist(nil, func(ctx context.Context, srv *Server) error {
		first, err := srv.Range(ctx, firstInQueue([]byte(simName)))
		switch {
		case err != nil:
		case len(first.Kvs) == 0 || string(first.Kvs[0].Key) != key:
			s.failf("%s holds the lock, but the queue begins with %v", key, first.Kvs)
		case s.intN(4) == 0: // waiters must cope without the history
			_, _ = srv.Compact(ctx, &pb.CompactionRequest{Revision: first.Header.Revision})
		}
		return err
	})
}

func (s *lockSim) swapHolder(key string) (previous string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	previous, s.holder = s.holder, key
	return previous
}

// release reports whether the lease may acquire the name again. Unlock names only the key, so one with an unknown
// outcome could release a later acquisition. Resign also names the revision, and can be repeated.
func (s *lockSim) release(leader *v3electionpb.LeaderKey) (reusable bool) {
	for s.ctx.Err() == nil {
		_, err := s.call("release "+string(leader.Key), func(ctx context.Context, srv *Server) (_ *v3electionpb.LeaderKey, err error) {
			if leader.Rev == 0 {
				_, err = locks{srv: srv}.Unlock(ctx, &v3lockpb.UnlockRequest{Key: leader.Key})
			} else {
				_, err = elections{srv: srv}.Resign(ctx, &v3electionpb.ResignRequest{Leader: leader})
			}
			return nil, err
		})
		if err == nil || leader.Rev == 0 {
			return err == nil
		}
	}
	return false
}

// call sends a request to a random member, and waits for a random time. As in gRPC, the handler's deadline counts
// from the request's arrival, so it can still be running long after the client has left.
func (s *lockSim) call(what string, handle func(context.Context, *Server) (*v3electionpb.LeaderKey, error)) (*v3electionpb.LeaderKey, error) {
	member, patience := s.intN(len(s.delayed)), s.upTo(s.patience)
	what = fmt.Sprintf("%s, sent at %s to member %d,", what, time.Now().Format("04:05.000"), member)
	transit, timeout := s.delay(), patience
	switch s.intN(4) {
	case 0: // it arrives during its retry
		transit += patience
	case 1: // the member ends it early, as in a shutdown, or notices the deadline late
		timeout = s.upTo(2 * patience)
	}
	var leader *v3electionpb.LeaderKey
	response := make(chan error, 1)
	s.late.Go(func() {
		time.Sleep(transit)
		ctx, cancel := context.WithTimeout(s.ctx, timeout)
		defer cancel()
		s.logf("%s arrives", what)
		var err error
		leader, err = handle(ctx, s.delayed[member])
		s.logf("%s returns %v", what, err)
		s.pause()
		response <- err
	})
	select {
	case err := <-response:
		return leader, err
	case <-time.After(patience):
		return nil, context.DeadlineExceeded
	}
}
