package rows

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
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
	// ownSnapshotsWithin is how long the snapshots of members are waited for.
	ownSnapshotsWithin = 15 * time.Minute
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
	mu      sync.Mutex
	now     phase
	since   time.Time
	lasted  [phases]time.Duration
	counted [phases]histogram.Histogram
}

func (p *phased) enter(next phase) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.lasted[p.now] += now.Sub(p.since)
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
			p.counted[p.now].Add(took)
		}
		return err
	}
}

// result compares the two phases.
func (p *phased) result() (Result, error) {
	if p.counted[with].Count == 0 || p.counted[without].Count == 0 {
		return Result{}, errors.New("one of the two phases had no put")
	}
	during, beside := load.Summarize(&p.counted[with], p.lasted[with]), load.Summarize(&p.counted[without], p.lasted[without])
	return Result{Value: during.P99.Seconds() / beside.P99.Seconds(), Details: map[string]float64{
		"p99_without_ms": beside.P99.Seconds() * 1000, "p99_with_ms": during.P99.Seconds() * 1000,
		"puts_per_second_without": beside.OpsPerSecond, "puts_per_second_with": during.OpsPerSecond,
	}}, nil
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
	p := &phased{since: time.Now()}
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
		seen, began := map[string]bool{}, time.Now()
		for last := (time.Time{}); time.Since(began) < ownSnapshotsWithin; {
			for _, name := range cluster.SnapshotsUnderWay() {
				if !seen[name] {
					seen[name] = true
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
