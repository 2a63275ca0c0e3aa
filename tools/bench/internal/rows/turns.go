package rows

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"syscall"
	"time"

	"trivet/bench/internal/systems"
)

// Turns starts a system, loads its keys, and measures one closed loop for each row that turns yields. So the caller decides when
// the system works, and can have others work in between. A loop that fails is a Result with an Error. way must be one of the system's.
//
// With freeze the servers stand still after each turn until the next, so what they do in the background slows their own turns and nobody
// else's. Their clocks go on: see LongestFreeze.
func (r *Runner) Turns(ctx context.Context, s systems.System, way string, freeze bool, turns iter.Seq[string]) error {
	c, err := s.Start(ctx, systems.Env{Dir: r.Dir, Port: r.Port})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := r.load(ctx, s, c, 0, r.Plan.Keys, r.Plan.ValueBytes); err != nil {
		return err
	}
	m := measurement{Runner: r, cluster: c, system: s, way: way, keys: r.Plan.Keys, valueBytes: r.Plan.ValueBytes}
	loop := m.loop
	if freeze {
		loop = m.thawed
		defer signalAll(c, syscall.SIGCONT) // for those that stop in order; if it fails, they are killed
	}
	for row := range turns {
		m.round++
		m.tell(ctx, row, func(ctx context.Context) (Result, error) { return loop(ctx, row) })
	}
	return ctx.Err()
}

// LongestFreeze is how long servers may stand still. Trivet's members miss their leader after 250 ms, and have last heard of it up to
// 50 ms before they were stopped. The rest is for opening and closing the clients of the other turns.
const LongestFreeze = 150 * time.Millisecond

// thawed is loop for servers that run only meanwhile. They stand still again before it returns, and so before another's turn begins.
// If another's turn has overrun, the members may elect a leader. So a turn in which calls fail counts with those that did not.
func (m measurement) thawed(ctx context.Context, row string) (Result, error) {
	if err := signalAll(m.cluster, syscall.SIGCONT); err != nil {
		return Result{}, err
	}
	result, err := m.loop(ctx, row)
	if result.began() && result.Load.Failed > 0 {
		err = nil
	}
	return result, errors.Join(err, signalAll(m.cluster, syscall.SIGSTOP))
}

// signalAll signals every process of a cluster, but for those that have ended since they were listed.
func signalAll(c systems.Cluster, signal syscall.Signal) error {
	for _, pid := range systems.AllPIDs(c) {
		if err := syscall.Kill(pid, signal); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("signalling server process %d: %w", pid, err)
		}
	}
	return nil
}
