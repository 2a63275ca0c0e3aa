package rows

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
)

// Runner measures.
type Runner struct {
	Plan    Plan
	Systems []systems.System
	// Dir is where the servers' data are; each cluster has a folder in it, which is
	// removed behind it.
	Dir  string
	Port func() (int, error)
	// Result is told each measurement, Log what goes on.
	Result func(Result)
	Log    func(format string, args ...any)
	// Warn, where set, is told instead of Log that a loop is tried again.
	Warn func(format string, args ...any)
	// Observe, where set, is called when the measured time of a closed loop begins and
	// when it ends, by one goroutine.
	Observe func()
}

// Run measures everything, and returns early where ctx ends. A row that fails is a
// Result with an Error; the others go on.
func (r *Runner) Run(ctx context.Context) error {
	for round := 1; round <= r.Plan.Rounds; round++ {
		for _, s := range r.Systems {
			if err := r.round(ctx, s, round); err != nil {
				return err
			}
		}
	}
	for _, big := range []func(context.Context, systems.System) error{r.million, r.sizes} {
		for _, s := range r.Systems {
			if err := big(ctx, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// round measures the rows on few keys. That a system does not start is a Result of
// each row.
func (r *Runner) round(ctx context.Context, s systems.System, round int) error {
	wanted := r.wanted(Loops()...)
	if round == 1 && r.wants("failover") {
		wanted = append(wanted, "failover")
	}
	if len(wanted) == 0 {
		return nil
	}
	return r.with(ctx, s, wanted, round, func(ctx context.Context, c systems.Cluster) error {
		if err := r.load(ctx, s, c, 0, r.Plan.Keys, r.Plan.ValueBytes); err != nil {
			return err
		}
		for _, way := range s.Ways() {
			m := measurement{Runner: r, cluster: c, system: s, way: way, round: round, keys: r.Plan.Keys, valueBytes: r.Plan.ValueBytes}
			for _, row := range r.wanted(Loops()...) {
				m.tell(ctx, row, func(ctx context.Context) (Result, error) { return m.loop(ctx, row) })
			}
		}
		for _, way := range s.Ways() {
			if slices.Contains(wanted, "failover") {
				m := measurement{Runner: r, cluster: c, system: s, way: way, round: round, keys: r.Plan.Keys, valueBytes: r.Plan.ValueBytes}
				m.tell(ctx, "failover", m.failover)
			}
		}
		return ctx.Err()
	})
}

// load loads keys and waits until every node has them.
func (r *Runner) load(ctx context.Context, s systems.System, c systems.Cluster, from, to, valueBytes int) error {
	r.Log("%s: loading %s keys", s.Name(), Count(to-from))
	began := time.Now()
	if err := c.Load(ctx, from, to, valueBytes); err != nil {
		return err
	}
	for i := range c.Nodes() {
		if err := systems.FirstRead(ctx, c, s.Ways()[0], i, valueBytes); err != nil {
			return err
		}
	}
	r.Log("%s: loaded in %v", s.Name(), time.Since(began).Round(time.Millisecond))
	return nil
}

// with starts a system for a function, whose failure is that of the rows. The error is
// ctx's.
func (r *Runner) with(ctx context.Context, s systems.System, rows []string, round int, f func(context.Context, systems.Cluster) error) error {
	return r.withSeveral(ctx, s, 1, rows, round, func(ctx context.Context, clusters []systems.Cluster) error { return f(ctx, clusters[0]) })
}

// withSeveral is with for n clusters of the system, which run at the same time, each in a
// folder of its own.
func (r *Runner) withSeveral(ctx context.Context, s systems.System, n int, rows []string, round int, f func(context.Context, []systems.Cluster) error) error {
	err := func() error {
		var clusters []systems.Cluster
		for i := range n {
			dir := filepath.Join(r.Dir, fmt.Sprintf("%s-%d", s.Name(), i+1))
			// Others than the owner go through it: PostgreSQL does not run as root.
			if err := os.Mkdir(dir, 0o755); err != nil {
				return err
			}
			defer os.RemoveAll(dir)
			c, err := s.Start(ctx, systems.Env{Dir: dir, Port: r.Port})
			if err != nil {
				return err
			}
			defer c.Close()
			clusters = append(clusters, c)
		}
		return f(ctx, clusters)
	}()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		r.Log("%s: %v", s.Name(), err)
		for _, way := range s.Ways() {
			for _, row := range rows {
				r.Result(Result{System: s.Name(), Way: way, Row: row, Round: round, Error: err.Error()})
			}
		}
	}
	return nil
}

// wants says whether a row is in the plan, wanted which of some are.
func (r *Runner) wants(row string) bool { return r.Plan.Rows == nil || r.Plan.Rows.MatchString(row) }

func (r *Runner) wanted(rows ...string) []string {
	return slices.DeleteFunc(rows, func(row string) bool { return !r.wants(row) })
}

// measurement is of a running cluster through one way.
type measurement struct {
	*Runner
	cluster          systems.Cluster
	system           systems.System
	way              string
	round            int
	keys, valueBytes int
}

// tell measures a row and tells its result.
func (m measurement) tell(ctx context.Context, row string, measure func(context.Context) (Result, error)) {
	if ctx.Err() != nil {
		return
	}
	result, err := measure(ctx)
	if ctx.Err() != nil {
		return
	}
	result.System, result.Way, result.Row, result.Round = m.system.Name(), m.way, row, m.round
	switch {
	case errors.Is(err, systems.ErrUnsupported):
		result.Unsupported = true
	case err != nil:
		result.Error = err.Error()
		m.Log("%s %s %s: %v", m.system.Name(), m.way, row, err)
	default:
		m.Log("%s %s %s: %s", m.system.Name(), m.way, row, brief(result))
	}
	m.Result(result)
}

// brief is a result in a line.
func brief(r Result) string {
	text := fmt.Sprintf("%.4g", r.Value)
	if l := r.Load; l != nil {
		text += fmt.Sprintf(" (%.0f/s, p50 %v, p99 %v)", l.OpsPerSecond, l.P50.Round(time.Microsecond), l.P99.Round(time.Microsecond))
	}
	return text
}

// run runs a closed loop with clients that are open.
func (m measurement) run(ctx context.Context, all clients, s shape, observe func(), request func(systems.Caller) load.Request) (load.Summary, error) {
	var open []systems.Caller
	defer func() {
		for _, c := range open {
			c.Close()
		}
	}()
	return load.Run(ctx, load.Config{
		Callers: s.callers, Think: s.think, Warmup: m.Plan.Warmup, Measure: m.Plan.Measure,
		PIDs: func() []int { return systems.AllPIDs(m.cluster) },
		Observe: func() {
			if observe != nil {
				observe()
			}
			if m.Observe != nil {
				m.Observe()
			}
		},
		Caller: func(i int) (load.Request, error) {
			c, err := all.caller(i)
			if err != nil {
				return nil, notBegun{err}
			}
			open = append(open, c)
			send := request(c)
			if i == 0 {
				// Whether the system can do it at all is known before the loop begins.
				if err := send(ctx, rand.New(rand.NewPCG(1, 2))); err != nil {
					return nil, notBegun{err}
				}
			}
			return send, nil
		},
	})
}
