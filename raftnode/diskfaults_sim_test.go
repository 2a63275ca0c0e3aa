package raftnode

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// diskFaults lists disk failures, each with a pattern for the member's error.
var diskFaults = []struct {
	name, says string
	set        func(*simDisk) (undo func(*simDisk))
}{
	{"hangs", `simulated log: writing \d+ entries takes longer than 5s`, func(d *simDisk) func(*simDisk) {
		hang := make(chan struct{})
		d.Hang = hang
		return func(d *simDisk) { d.Hang = nil; close(hang) }
	}},
	{"fails a sync", "input/output error", func(d *simDisk) func(*simDisk) {
		d.Failing = syscall.EIO
		return func(d *simDisk) { d.Failing = nil }
	}},
	{"is full", "no space left on device", func(d *simDisk) func(*simDisk) {
		d.Failing = syscall.ENOSPC
		return func(d *simDisk) { d.Failing = nil }
	}},
}

func (s *sim) onDisk(id string, f func(*simDisk)) {
	d := s.members[id].disk
	d.Mu.Lock()
	defer d.Mu.Unlock()
	f(d)
}

// Under load, any fault of one member's disk moves leadership away, and never interrupts reads on the others.
// No acknowledged write is lost or applied twice, and the member returns once its disk is repaired.
func TestSimDiskFaultsAffectOnlyTheirMember(t *testing.T) {
	longtest.Skip(t)
	for _, fault := range diskFaults {
		for _, role := range []string{"leader", "follower"} {
			t.Run(fault.name+"/"+role, func(t *testing.T) {
				runSim(t, 3, nil, func(s *sim) {
					victim := s.leader()
					if role == "follower" {
						victim = s.followers()[0]
					}
					good := others(s.up(), victim)
					require.Nil(t, simPut(good[0], "before", "1", time.Second))
					ctx, cancel := within(20 * time.Second)
					defer cancel()
					wg := s.load(ctx, 7, 6, 3)
					defer wg.Wait()
					time.Sleep(time.Second) // virtual

					var undo func(*simDisk)
					s.onDisk(victim.ID(), func(d *simDisk) { undo = fault.set(d) })
					began := time.Now()
					failed := false
					for !failed {
						select {
						case <-victim.Failed():
							failed = true
						case <-time.After(100 * time.Millisecond): // virtual
							require.Less(t, time.Since(began), 10*time.Second, "it goes on")
						}
						for _, n := range good {
							v, err := simGet(n, "before", 2*time.Second)
							require.NoError(t, err, "%v after the fault", time.Since(began))
							require.Equal(t, "1", v)
						}
					}
					require.Regexp(t, fault.says, victim.Err())
					for _, n := range good {
						require.Nil(t, simPut(n, "after", n.ID(), 5*time.Second))
					}
					require.NotEqual(t, victim, s.leader())
					time.Sleep(3 * time.Second) // virtual

					s.onDisk(victim.ID(), undo)
					s.crash(victim.ID())
					s.start(victim.ID())
					cancel()
					wg.Wait()
					s.converge()
					s.checkCounter()
					s.checkHistory(300)
				})
			})
		}
	}
}

// While all disks are full, no write is acknowledged and none is lost. Writes resume after space is freed and
// the members are restarted.
func TestSimFullDisksLoseNoAcknowledgedWrite(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		ctx, cancel := within(20 * time.Second)
		defer cancel()
		wg := s.load(ctx, 8, 6, 3)
		defer wg.Wait()
		time.Sleep(time.Second) // virtual
		for _, id := range s.ids {
			s.onDisk(id, func(d *simDisk) { d.Failing = syscall.ENOSPC })
		}
		require.NotNil(t, simPut(s.node("n1"), "full", "1", 3*time.Second))
		// Members that tried to write have stopped. A lone survivor gets no pre-votes, so it never writes a
		// term.
		stopped := 0
		for range 100 {
			stopped = 0
			for _, n := range s.up() {
				if n.Err() != nil {
					require.ErrorIs(t, n.Err(), syscall.ENOSPC)
					stopped++
				}
			}
			if stopped > 1 {
				break
			}
			time.Sleep(100 * time.Millisecond) // virtual
		}
		require.Greater(t, stopped, 1)
		for _, id := range s.ids {
			s.crash(id)
			s.onDisk(id, func(d *simDisk) { d.Failing = nil })
		}
		for _, id := range s.ids {
			s.start(id)
		}
		require.Nil(t, simPut(s.leader(), "space", "1", 5*time.Second))
		cancel()
		wg.Wait()
		s.converge()
		s.checkCounter()
		s.checkHistory(100)
	})
}
