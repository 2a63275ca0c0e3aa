package rows

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
	"trivet/internal/histogram"
)

const (
	snapshotCallers = 16
	// backupTurns is how many turns there are with a backup, and how many without. Each takes 1/turnsPerLoop of a loop's time.
	backupTurns, turnsPerLoop = 16, 8
	// ownSnapshotWithin is how long the next snapshot of a member is waited for, and after the last one a time without any.
	ownSnapshotWithin = 15 * time.Minute
	// afterSnapshot is how long a snapshot counts after its file is complete: the member then removes what it no longer needs.
	afterSnapshot = time.Second
)

// phase is what goes on beside the puts.
type phase int

const (
	uncounted phase = iota // between the others
	without
	with
	phases
)

// phased counts latencies by the phase in which a request ends.
type phased struct {
	mu     sync.Mutex
	now    phase
	since  time.Time
	lasted [phases]time.Duration
	// cycles is never empty.
	cycles []*cycle
}

// cycle is the latencies of a time without a backup or snapshot, and of the time with one that follows.
type cycle [phases]histogram.Histogram

// sumOf adds up all cycles but except, which may be nil.
func sumOf(cycles []*cycle, except *cycle) *cycle {
	sum := new(cycle)
	for _, c := range cycles {
		if c != except {
			sum[with].Merge(&c[with])
			sum[without].Merge(&c[without])
		}
	}
	return sum
}

func (c *cycle) complete() bool { return c[with].Count > 0 && c[without].Count > 0 }

func (c *cycle) ratio() float64 {
	return c[with].Quantile(0.99).Seconds() / c[without].Quantile(0.99).Seconds()
}

// standardError estimates the standard error of the cycles' common ratio, from how that ratio changes if one of them is left out (the jackknife). Puts are
// not independent of each other: one garbage collection slows thousands. ok is false if fewer than three cycles are complete.
func standardError(cycles []*cycle) (_ float64, ok bool) {
	cycles = slices.DeleteFunc(slices.Clone(cycles), func(c *cycle) bool { return !c.complete() })
	if len(cycles) < 3 {
		return 0, false
	}
	n, ratios := float64(len(cycles)), make([]float64, len(cycles))
	var mean, squares float64
	for i, c := range cycles {
		ratios[i] = sumOf(cycles, c).ratio()
		mean += ratios[i] / n
	}
	for _, r := range ratios {
		squares += (r - mean) * (r - mean)
	}
	return math.Sqrt(squares * (n - 1) / n), true
}

func (p *phased) enter(next phase) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.lasted[p.now] += now.Sub(p.since)
	if next == without && p.cycles[len(p.cycles)-1][with].Count > 0 {
		p.cycles = append(p.cycles, new(cycle))
	}
	p.now, p.since = next, now
}

// pass spends some time in a phase.
func (p *phased) pass(ctx context.Context, in phase, d time.Duration) error {
	p.enter(in)
	return sleep(ctx, d)
}

func (p *phased) count(request load.Request) load.Request {
	return func(ctx context.Context, r *rand.Rand) error {
		began := time.Now()
		err := request(ctx, r)
		if took := time.Since(began); err == nil {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.cycles[len(p.cycles)-1][p.now].Add(took)
		}
		return err
	}
}

// result compares the two phases.
func (p *phased) result() (Result, error) {
	all := sumOf(p.cycles, nil)
	if !all.complete() {
		return Result{}, errors.New("one of the two phases had no put")
	}
	during, beside := load.Summarize(&all[with], p.lasted[with]), load.Summarize(&all[without], p.lasted[without])
	details := map[string]float64{
		"p99_without_ms": beside.P99.Seconds() * 1000, "p99_with_ms": during.P99.Seconds() * 1000,
		"puts_per_second_without": beside.OpsPerSecond, "puts_per_second_with": during.OpsPerSecond,
	}
	if e, ok := standardError(p.cycles); ok {
		details["standard_error"] = e
	}
	return Result{Value: all.ratio(), Details: details}, nil
}

// inPhases has callers put for as long as direct runs, which says what the phase is. A put that fails ends it.
func (m measurement) inPhases(ctx context.Context, direct func(context.Context, *phased) error) (Result, error) {
	client, err := m.cluster.Open(ctx, m.way, systems.Options{ValueBytes: m.valueBytes})
	if err != nil {
		return Result{}, err
	}
	defer client.Close()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	p := &phased{since: time.Now(), cycles: []*cycle{{}}}
	var callers sync.WaitGroup
	for i := range snapshotCallers {
		callers.Go(func() {
			c, err := client.Caller(i)
			if err != nil {
				stop(err)
				return
			}
			defer c.Close()
			put, r := p.count(m.put(c)), rand.New(rand.NewPCG(rand.Uint64(), 0))
			for err == nil && ctx.Err() == nil {
				err = put(ctx, r)
			}
			stop(err)
		})
	}
	if err = p.pass(ctx, uncounted, m.Plan.Warmup); err == nil {
		err = direct(ctx, p)
	}
	p.enter(uncounted)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	stop(nil)
	callers.Wait()
	if err != nil {
		return Result{}, err
	}
	return p.result()
}

// snapshot compares the p99 of puts while a backup is taken with that without. The two take short turns: on a shared machine a p99
// changes by more from one loop to the next than by a backup.
func (m measurement) snapshot(ctx context.Context) (Result, error) {
	if err := m.cluster.Snapshot(ctx, io.Discard); err != nil {
		return Result{}, err
	}
	turn := m.Plan.Measure / turnsPerLoop
	var streamed countingWriter
	result, err := m.inPhases(ctx, func(ctx context.Context, p *phased) (err error) {
		for i := 0; i < backupTurns && err == nil; i++ {
			if err = p.pass(ctx, without, turn); err == nil {
				p.enter(with)
				err = m.backUpFor(ctx, turn, &streamed)
			}
			if err == nil { // the server takes a moment to notice that nobody reads
				err = p.pass(ctx, uncounted, turn/4)
			}
		}
		if err == nil && streamed == 0 {
			err = errors.New("no byte of a backup arrived within a turn: give -measure more time")
		}
		return err
	})
	if err == nil {
		result.Details["backup_bytes_per_second"] = float64(streamed) / (backupTurns * turn.Seconds())
	}
	return result, err
}

// countingWriter counts what is written to it.
type countingWriter int64

func (w *countingWriter) Write(p []byte) (int, error) {
	*w += countingWriter(len(p))
	return len(p), nil
}

// backUpFor takes backups, one after the other, and breaks the last one off.
func (m measurement) backUpFor(ctx context.Context, d time.Duration, w io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(d, cancel).Stop() // a deadline would be the server's too
	for {
		if err := m.cluster.Snapshot(ctx, w); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// ownSnapshot compares the p99 of puts while any member writes a snapshot to its disk with that while none does. Members have
// their defaults, so this lasts until the puts have made enough log for two snapshots a round; they have the usual, longer values for that.
func (m measurement) ownSnapshot(ctx context.Context) (Result, error) {
	cluster, ok := m.cluster.(systems.TellsSnapshots)
	if !ok {
		return Result{}, systems.ErrUnsupported
	}
	m.valueBytes = m.Plan.ValueBytes
	wanted := m.Plan.Rounds * 2
	return m.inPhases(ctx, func(ctx context.Context, p *phased) error {
		const look = 20 * time.Millisecond
		seen, newest := map[string]bool{}, time.Now()
		for last := (time.Time{}); time.Since(newest) < ownSnapshotWithin; {
			for _, name := range cluster.SnapshotsUnderWay() {
				if !seen[name] {
					if seen[name] = true; len(seen) <= wanted {
						newest = time.Now()
					}
					m.Log("%s: snapshot %d of %d", m.system.Name(), len(seen), wanted)
				}
				last = time.Now()
			}
			in := with
			if time.Since(last) > afterSnapshot {
				if in = without; len(seen) >= wanted {
					return nil
				}
			}
			if err := p.pass(ctx, in, look); err != nil {
				return err
			}
		}
		return errors.New("too few snapshots were taken: the puts are too slow, or their values too short")
	})
}
