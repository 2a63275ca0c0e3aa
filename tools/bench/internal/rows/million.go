package rows

import (
	"context"
	"sync"
	"time"

	"trivet/bench/internal/systems"
)

// restarts is how often a cluster is stopped and started.
const restarts = 3

// million measures what depends on how much is stored.
func (r *Runner) million(ctx context.Context, s systems.System) error {
	ids := r.wanted("memory", "restart", "snapshot", "own-snapshot")
	if len(ids) == 0 {
		return nil
	}
	return r.with(ctx, s, ids, 1, func(ctx context.Context, c systems.Cluster) error {
		n := r.Plan.Million
		if err := r.load(ctx, s, c, 0, n, r.Plan.SmallBytes); err != nil {
			return err
		}
		m := measurement{Runner: r, cluster: c, system: s, way: s.Ways()[0], round: 1, keys: n, valueBytes: r.Plan.SmallBytes}
		if r.wants("memory") {
			m.tell(ctx, "memory", m.memory)
		}
		if r.wants("restart") {
			m.tell(ctx, "restart", m.restart)
		}
		for _, m.way = range s.Ways() {
			if r.wants("snapshot") {
				m.tell(ctx, "snapshot", m.snapshot)
			}
		}
		if m.way = s.Ways()[0]; r.wants("own-snapshot") {
			m.tell(ctx, "own-snapshot", m.ownSnapshot)
		}
		return ctx.Err()
	})
}

// memory is the mean of the nodes: the proportional set size, which counts what
// processes of a node share once.
func (m measurement) memory(ctx context.Context) (Result, error) {
	if err := sleep(ctx, m.Plan.Settle); err != nil {
		return Result{}, err
	}
	var total, anonymous float64
	var result Result
	for i := range m.cluster.Nodes() {
		var node float64
		for _, pid := range m.cluster.PIDs(i) {
			pss, anon, err := processMemory(pid)
			if err != nil {
				return Result{}, err
			}
			node += pss
			anonymous += anon
		}
		total += node
		result.Samples = append(result.Samples, node)
	}
	nodes := float64(m.cluster.Nodes())
	result.Value = total / nodes
	result.Details = map[string]float64{"without_mapped_files_mib": anonymous / nodes}
	return result, nil
}

// restart stops all nodes as an operator would, starts them, and takes the time until
// the first of them answers a linearizable read.
func (m measurement) restart(ctx context.Context) (Result, error) {
	var result Result
	var all []float64
	for range restarts {
		for i := range m.cluster.Nodes() {
			if err := m.cluster.Stop(i); err != nil {
				return result, err
			}
		}
		began := time.Now()
		for i := range m.cluster.Nodes() {
			if err := m.cluster.Restart(i); err != nil {
				return result, err
			}
		}
		took := make([]time.Duration, m.cluster.Nodes())
		errs := make([]error, m.cluster.Nodes())
		var wg sync.WaitGroup
		for i := range took {
			wg.Go(func() {
				errs[i] = systems.FirstRead(ctx, m.cluster, m.way, i, m.valueBytes)
				took[i] = time.Since(began)
			})
		}
		wg.Wait()
		first, last := took[0], took[0]
		for i, t := range took {
			if errs[i] != nil {
				return result, errs[i]
			}
			first, last = min(first, t), max(last, t)
		}
		result.Samples, all = append(result.Samples, first.Seconds()), append(all, last.Seconds())
	}
	result.Value = Median(result.Samples)
	result.Details = map[string]float64{"all_nodes_s": Median(all)}
	return result, nil
}
