//go:build linux

package sdk

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/jepsen-lite/nemesis"
)

func (w *world) isolate(id string) error {
	w.cluster.Environment().Links.Set(func(from, to string) nemesis.Rule { return nemesis.Rule{Cut: from == id || to == id} })
	return nil
}

func TestKilledLeader(t *testing.T) {
	w := newWorld(t, false)
	w.survive(w.leader, w.cluster.Kill)
}

func TestPausedLeader(t *testing.T) {
	w := newWorld(t, false)
	w.survive(w.leader, w.cluster.Pause)
}

func TestIsolatedFollower(t *testing.T) {
	w := newWorld(t, true)
	w.survive(w.followers[0], w.isolate)
}

// survive injects a fault into the member that has the clients' watches, lock waits and writes in flight.
func (w *world) survive(victim string, inject func(id string) error) {
	w.surviveAt(w.endpoints(victim), func() error { return inject(victim) })
}

func (w *world) surviveAt(endpoints []string, inject func() error) {
	w.start(endpoints, longTTL)
	contested, err := w.admin.Lock(w.ctx, "contested", client.WithTTL(patience))
	require.NoError(w, err)
	acquired := w.background(func(s *subject) error {
		_, err := s.Do(w.ctx, Command{Op: "lock", Key: "contested"})
		return err
	})
	w.eventually("two waiters", func() bool { info, _ := w.admin.GetLock(w.ctx, "contested"); return info.Waiting == 2 })

	served := w.background(w.traffic(100, 8))
	w.eventually("the first write", func() bool { n, _ := w.value("python/count"); return n > 0 })
	require.NoError(w, inject())
	served()
	w.each(w.traffic(20, 4))
	require.NoError(w, contested.Unlock(w.ctx))
	acquired()

	// Only a renewal raises the remaining time.
	w.each(func(s *subject) error {
		for least := longTTL; ; time.Sleep(300 * time.Millisecond) {
			_, err1 := w.admin.Put(w.ctx, "clock", nil)
			info, err2 := w.admin.GetLock(w.ctx, s.name)
			if err := errors.Join(err1, err2); err != nil || info.Holder == nil {
				return fmt.Errorf("the lock was not renewed: %v", err)
			}
			if info.Holder.Remaining > least+time.Second {
				return nil
			}
			least = min(least, info.Holder.Remaining)
		}
	})
	w.verify()
}

func TestLostResponses(t *testing.T) {
	w := newWorld(t, false)
	var replays atomic.Int64
	w.start([]string{w.loseResponses(&replays).url}, longTTL)
	w.each(w.traffic(30, 4))
	w.verify()
	require.GreaterOrEqual(t, replays.Load(), int64(2*30))
}

func TestLostQuorum(t *testing.T) {
	w := newWorld(t, false)
	w.start(w.endpoints(w.leader), longTTL)
	w.each(w.traffic(10, 2))
	for _, id := range w.followers {
		require.NoError(t, w.cluster.Pause(id))
	}
	w.each(func(s *subject) error {
		// The paused members have not refused the write, so they may still apply it.
		for op, outcome := range map[string]string{"add": "unknown", "get": "not_applied"} {
			_, err := s.Do(w.ctx, Command{Op: op, Key: "doubtful/" + s.name, TimeoutMS: 2000})
			if e, ok := errors.AsType[*Error](err); !ok || e.Code != "unavailable" || e.Outcome != outcome {
				return fmt.Errorf("%s without a quorum: %#v", op, err)
			}
		}
		return nil
	})
	served := w.background(w.traffic(10, 10))
	for _, id := range w.followers {
		require.NoError(t, w.cluster.Resume(id))
	}
	served()
	w.verify()
	for _, s := range w.subjects {
		n, _ := w.value("doubtful/" + s.name)
		require.LessOrEqual(t, n, 1, s.name)
	}
}

// Without a response, a lock and a grouped job are reported lost. The worker and the watch then go on.
func TestOutageBeyondTheTTL(t *testing.T) {
	w := newWorld(t, false)
	w.start(w.endpoints(w.leader), 12*time.Second)
	for id := range w.urls {
		require.NoError(t, w.cluster.Kill(id))
	}
	w.awaitLoss()
	for id := range w.urls {
		require.NoError(t, w.cluster.Start(w.ctx, id))
	}
	w.each(w.traffic(10, 2))
	for _, s := range w.subjects {
		w.eventually(s.name+"'s job", func() bool { jobs, _ := w.value(s.name + "/jobs"); return jobs == s.jobs })
		w.caughtUp(s)
	}
}

func (w *world) awaitLoss() {
	w.Helper()
	w.each(func(s *subject) error {
		_, err := s.Await(w.ctx, func(state State) bool {
			for _, runs := range state.Runs {
				state.JobCanceled = state.JobCanceled || runs > 1
			}
			return state.LockLost && state.JobCanceled
		})
		return err
	})
}

// A restore ends sessions and locks, discards the history, and here also the running job.
func TestRestore(t *testing.T) {
	w := newWorld(t, false)
	_, err := w.admin.Put(w.ctx, "backed-up", nil)
	require.NoError(t, err)
	w.trivet("snapshot", "save", w.path("backup"))
	w.start(w.endpoints(w.followers[0]), longTTL)
	w.each(func(s *subject) error { return s.Put(w.ctx, s.name+"/undone") })
	w.trivet("snapshot", "restore", "--yes", w.path("backup"))

	w.each(func(s *subject) error {
		if e, ok := errors.AsType[*Error](s.Put(w.ctx, "first")); ok && (e.Code != "session_expired" || e.Outcome != "unknown") {
			return e
		}
		return nil
	})
	w.awaitLoss()
	w.each(w.traffic(10, 2))
	for _, s := range w.subjects {
		w.eventually(s.name+"'s job", func() bool { jobs, _ := w.value(s.name + "/jobs"); return jobs == s.jobs })
		state := w.caughtUp(s)
		require.Greater(t, state.Snapshots, 1, s.name)
		require.NotContains(t, state.Mirror, s.name+"/undone")
		adds, _ := w.value(s.name + "/count")
		require.Equal(t, s.adds, adds, s.name)
		_, err := s.Do(w.ctx, Command{Op: "finish", Key: s.name})
		require.ErrorContains(t, err, "guard_failed", s.name)
	}
}

func TestRotatedToken(t *testing.T) {
	w := newWorld(t, false)
	old, err := w.admin.Tokens(w.ctx)
	require.NoError(t, err)
	w.start(w.endpoints(w.followers[0]), longTTL)
	served := w.background(w.traffic(100, 4))
	w.issueToken("service")
	revoked := 0
	for _, token := range old {
		if token.Name == "service" {
			require.NoError(t, w.admin.TokenRevoke(w.ctx, token.ID))
			revoked++
		}
	}
	require.Equal(t, 1, revoked)
	served()
	w.each(w.traffic(20, 4))
	w.verify()
}

// The drivers run for a fifth of the time, in stalls that are longer than a client's patience with a member.
func TestShortOfCPU(t *testing.T) {
	w := newWorld(t, false)
	w.start(w.endpoints(w.leader), longTTL)
	var over atomic.Bool
	defer over.Store(true)
	resumed := w.background(func(s *subject) error {
		for range 30 {
			if over.Load() {
				break
			}
			stop := s.Process.Signal(syscall.SIGSTOP)
			time.Sleep(400 * time.Millisecond)
			if err := errors.Join(stop, s.Process.Signal(syscall.SIGCONT)); err != nil {
				return err
			}
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	})
	w.each(w.traffic(100, 50))
	over.Store(true)
	resumed()
	w.verify()
}
