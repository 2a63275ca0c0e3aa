package raftnode

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store"
)

func TestKeyExpiresOnTimeDespiteTheLeadersWrongWallClock(t *testing.T) {
	for name, c := range map[string]struct {
		skew         time.Duration
		followerDown bool
	}{"ahead": {24 * time.Hour, false}, "behind": {-24 * time.Hour, false}, "ahead, one of two": {24 * time.Hour, true}} {
		t.Run(name, func(t *testing.T) {
			var wrong atomic.Value
			runSim(t, 3, func(cfg *Config) {
				cfg.clockSkew = func() time.Duration {
					if wrong.Load() == cfg.ID {
						return c.skew
					}
					return 0
				}
			}, func(s *sim) {
				leader := s.leader()
				s.awaitLevel(leader, store.Level)
				wrong.Store(leader.cfg.ID)
				if c.followerDown {
					s.crash(s.followers()[0].cfg.ID)
				}
				deadline := time.Now().Add(time.Minute)
				put := &trivetpb.PutOp{Key: []byte("k"), ExpiresAtMs: uint64(deadline.UnixMilli())}
				require.Nil(s.t, simDo(s.t, leader, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{Put: put}}}}, time.Second).Problem)
				time.Sleep(time.Until(deadline) - 2*time.Millisecond)
				_, found, _ := leader.store.Get(put.Key)
				require.True(s.t, found, "it expired early")
				time.Sleep(100 * time.Millisecond)
				_, found, _ = leader.store.Get(put.Key)
				require.False(s.t, found, "it expired late")
			})
		})
	}
}
