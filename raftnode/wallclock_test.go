package raftnode

import (
	"fmt"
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

func realTimePut(key string, ttl time.Duration) *trivetpb.Command {
	c := wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), &trivetpb.PutOp{Key: []byte(key), TtlMs: uint64(ttl.Milliseconds())}))
	c.RealTime = true
	return c
}

func TestOneWrongClockDoesNotEndATTLEarlyWhileAVoterIsDown(t *testing.T) {
	for _, ofLeader := range []bool{true, false} {
		for _, skews := range [][2]time.Duration{{-time.Hour, 0}, {0, time.Hour}, {-time.Hour, time.Hour}, {time.Hour, -time.Hour}} {
			t.Run(fmt.Sprint("leader=", ofLeader, skews), func(t *testing.T) {
				var wrong atomic.Pointer[wrongClock]
				runSim(t, 3, func(cfg *Config) {
					cfg.clockSkew = func() time.Duration { return wrong.Load().skewOf(cfg.ID) }
				}, func(s *sim) {
					leader := s.leader()
					s.awaitLevel(leader, store.Level)
					s.crash(s.followers()[0].cfg.ID)
					time.Sleep(time.Minute) // virtual: its reading expires
					id := leader.cfg.ID
					if !ofLeader {
						id = s.followers()[0].cfg.ID
					}
					wrong.Store(&wrongClock{id, skews[0]})
					time.Sleep(time.Second)
					deadline := time.Now().Add(10 * time.Second)
					require.Nil(s.t, simDo(s.t, leader, realTimePut("k", 10*time.Second), time.Second).Problem)
					wrong.Store(&wrongClock{id, skews[1]})
					time.Sleep(time.Until(deadline) - 2*time.Millisecond)
					_, found, _ := leader.store.Get([]byte("k"))
					require.True(s.t, found, "it expired early")
					time.Sleep(100 * time.Millisecond)
					_, found, _ = leader.store.Get([]byte("k"))
					require.False(s.t, found, "it expired late")
				})
			})
		}
	}
}

func TestAnOutageCountsAgainstARealTimeTTLOnly(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.awaitLevel(s.leader(), store.Level)
		pausing := realTimePut("pausing", 10*time.Second)
		pausing.GetOp().GetPut().TtlPauses = true
		for _, c := range []*trivetpb.Command{realTimePut("short", 10*time.Second), realTimePut("long", time.Hour), pausing} {
			require.Nil(s.t, simDo(s.t, s.leader(), c, time.Second).Problem)
		}
		for _, id := range s.ids {
			s.crash(id)
		}
		time.Sleep(time.Minute) // virtual
		for _, id := range s.ids {
			s.start(id)
		}
		for key, want := range map[string]bool{"short": false, "long": true, "pausing": true} {
			touch := wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), &trivetpb.TouchOp{Key: []byte(key)}))
			ctx, cancel := within(10 * time.Second)
			results, err := s.up()[0].Propose(ctx, []*trivetpb.Command{touch})
			cancel()
			require.NoError(s.t, err)
			require.Equal(s.t, want, results[0].Problem == nil, key)
		}
	})
}

// To a leader whose host was frozen, and whose clocks did not count the pause, all other clocks seem to jump ahead.
func TestATTLThatAFrozenLeaderStartsAfterItsPauseLastsInFull(t *testing.T) {
	const ttl, keys = 10 * time.Second, 2*store.MaxExtended + 1
	for _, pause := range []time.Duration{200 * time.Millisecond, time.Hour} {
		for _, voterDown := range []bool{false, true} {
			t.Run(fmt.Sprint(pause, " voterDown=", voterDown), func(t *testing.T) {
				var frozen atomic.Value // the ID of the member that has missed the pause
				runSim(t, 3, func(cfg *Config) {
					cfg.clockSkew = func() time.Duration {
						if id := frozen.Load(); id != nil && id != cfg.ID {
							return pause
						}
						return 0
					}
				}, func(s *sim) {
					leader := s.leader()
					s.awaitLevel(leader, store.Level)
					if voterDown {
						s.crash(s.followers()[0].cfg.ID)
					}
					require.Nil(s.t, simDo(s.t, leader, realTimePut("before", time.Minute), time.Second).Problem)
					time.Sleep(time.Second) // virtual
					var puts []*trivetpb.Command
					for i := range keys {
						puts = append(puts, realTimePut(fmt.Sprint("after/", i), ttl))
					}
					frozen.Store(leader.cfg.ID)
					deadline := time.Now().Add(ttl)
					_, err := leader.Propose(s.t.Context(), puts)
					require.NoError(s.t, err)
					time.Sleep(time.Second)
					frozen.Store("") // its clock is corrected

					time.Sleep(time.Until(deadline) - 2*time.Millisecond)
					_, found, _ := leader.store.Get([]byte("before"))
					require.Equal(s.t, pause < time.Minute, found, "the pause counts against an earlier TTL")
					for _, put := range puts {
						_, found, _ := leader.store.Get(put.GetOp().GetPut().Key)
						require.True(s.t, found, "it expired early")
					}
					time.Sleep(100 * time.Millisecond)
					require.EqualValues(s.t, map[bool]int{true: 1}[found], leader.store.Stats().Keys, "they expired late")
				})
			})
		}
	}
}
