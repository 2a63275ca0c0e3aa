package rows

import (
	"context"
	"fmt"
	"slices"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
)

const sizeCallers = 64

// sizedRows are the closed loops that run with several numbers of keys, by the names
// that sizeID takes.
var sizedRows = []string{"put", "get"}

// sizeWays is how many of a system's ways are measured: plain HTTP and its own Go client. Slower clients hide what the keys cost.
const sizeWays = 2

// sizes measures what many keys cost. There is a cluster for each number of keys, and all
// are up at once, so that a loop can run on each of them within a minute. Loading the
// largest takes minutes, in which a shared machine becomes another one: what was measured
// before and after that differed by more than the sizes do.
func (r *Runner) sizes(ctx context.Context, s systems.System) error {
	if s.Name() != "trivet" && s.Name() != BaseSystem {
		return nil // the others are no cluster, and are there for the rows on few keys
	}
	var ids []string
	var sizes []int
	for _, n := range r.Plan.Sizes {
		if wanted := r.wanted(sizeID("put", n), sizeID("get", n)); len(wanted) > 0 {
			ids, sizes = append(ids, wanted...), append(sizes, n)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return r.withSeveral(ctx, s, len(sizes), ids, 1, func(ctx context.Context, clusters []systems.Cluster) error {
		turns := make([]measurement, len(sizes))
		for i, n := range sizes {
			if err := r.load(ctx, s, clusters[i], 0, n, r.Plan.SmallBytes); err != nil {
				return err
			}
			turns[i] = measurement{Runner: r, cluster: clusters[i], system: s, keys: n, valueBytes: r.Plan.SmallBytes}
		}
		for round := 1; round <= r.Plan.Rounds; round++ {
			for _, way := range s.Ways()[:min(len(s.Ways()), sizeWays)] {
				for _, kind := range sizedRows {
					for _, m := range turns {
						m.way, m.round = way, round
						if err := m.sized(ctx, kind, clusters); err != nil {
							return err
						}
					}
				}
			}
			slices.Reverse(turns) // so that none always comes first
		}
		return ctx.Err()
	})
}

// sized runs one loop with one number of keys, once all clusters are at rest.
func (m measurement) sized(ctx context.Context, kind string, clusters []systems.Cluster) error {
	id := sizeID(kind, m.keys)
	if !m.wants(id) {
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(clusters), func(c systems.Cluster) bool { return c == m.cluster })
	m.tell(ctx, id, func(ctx context.Context) (Result, error) {
		return undisturbed(len(others), spentBy(others),
			func() error { return m.rest(ctx, m.system, clusters) },
			func() (Result, error) { return m.loop(ctx, fmt.Sprintf("%s-%d", kind, sizeCallers)) })
	})
	return ctx.Err()
}

// sizeTries is how often a loop is run if other clusters are busy meanwhile; the last one counts. Go collects an idle member's heap every two
// minutes, and the seconds that this takes with many keys would count against a cluster with few.
const sizeTries = 3

// undisturbed runs a loop after a rest, and again if so many other clusters, whose CPU seconds spent returns, were busy meanwhile. The result's
// details say how many of the tries were disturbed, if any.
func undisturbed(clusters int, spent func() (float64, error), rest func() error, loop func() (Result, error)) (result Result, err error) {
	disturbed := 0
	for ; disturbed < sizeTries; disturbed++ {
		if err := rest(); err != nil {
			return Result{}, err
		}
		began := time.Now()
		before, err := spent()
		if err != nil {
			return Result{}, err
		}
		if result, err = loop(); err != nil {
			return result, err
		}
		after, err := spent()
		if err != nil {
			return result, err
		}
		if after-before <= float64(clusters)*besideCores*time.Since(began).Seconds() {
			break
		}
	}
	if disturbed > 0 {
		result.Details = map[string]float64{"disturbed_tries": float64(disturbed)}
	}
	return result, nil
}

// spentBy returns a function for the CPU seconds that the clusters have spent so far.
func spentBy(clusters []systems.Cluster) func() (float64, error) {
	return func() (float64, error) {
		return load.CPUSeconds(func() []int {
			var pids []int
			for _, c := range clusters {
				pids = append(pids, systems.AllPIDs(c)...)
			}
			return pids
		})
	}
}

const (
	// Servers are at rest after restWindows in a row in which those of a cluster have taken at most
	// restCores processors: with nothing to do, they have heartbeats. One window is not enough, since a
	// member collects its garbage when it has been idle for that long.
	restWindows = 2
	restWindow  = 3 * time.Second
	restCores   = 0.2
	// besideCores is restCores during the loop of another cluster, which is longer than a window.
	besideCores = 0.1
	// restAtMost is how long they are waited for.
	restAtMost = 3 * time.Minute
)

// rest waits until all clusters are at rest: none has its turn while another is busy with
// what its own has left.
func (r *Runner) rest(ctx context.Context, s systems.System, clusters []systems.Cluster) error {
	rested, err := atRest(ctx, len(clusters), spentBy(clusters))
	if err == nil && !rested {
		r.Log("%s: still busy after %v", s.Name(), restAtMost)
	}
	return err
}

// atRest waits until servers have done what loading or a loop leaves them with: snapshots
// or compaction, and garbage. The rows on sizes tell what keys cost that are there, and
// not what it costs to bring them. It says whether the clusters came to rest; spent returns
// the CPU seconds that all of them have spent so far.
func atRest(ctx context.Context, clusters int, spent func() (float64, error)) (bool, error) {
	before, err := spent()
	if err != nil {
		return false, err
	}
	quiet := 0
	for began := time.Now(); time.Since(began) < restAtMost; {
		if err := sleep(ctx, restWindow); err != nil {
			return false, err
		}
		now, err := spent()
		if err != nil {
			return false, err
		}
		if now-before > float64(clusters)*restCores*restWindow.Seconds() {
			quiet = 0
		} else if quiet++; quiet == restWindows {
			return true, nil
		}
		before = now
	}
	return false, nil
}
