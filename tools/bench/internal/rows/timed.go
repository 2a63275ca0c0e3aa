package rows

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
)

// requests are what the callers of a closed loop send, by the first word of its name.
var requests = map[string]func(measurement, systems.Caller) load.Request{
	"put": measurement.put, "get": measurement.get, "stale": measurement.stale,
	"mix": measurement.mix, "scan": measurement.scan, "txn": measurement.txn,
}

// scanKeys is how many keys a scan reads.
const scanKeys = 100

// Loops returns the ids of the rows that are closed loops, which each round measures.
func Loops() []string {
	return []string{"put-1", "put-64", "put-256", "get-1", "get-64", "get-256", "stale-256", "mix-64", "scan-16", "txn-64", "watch", "watch-each"}
}

func (m measurement) put(c systems.Caller) load.Request {
	return load.Writes(m.valueBytes, func(ctx context.Context, r *rand.Rand, value []byte) error {
		return c.Put(ctx, r.IntN(m.keys), value)
	})
}

func (m measurement) get(c systems.Caller) load.Request {
	return func(ctx context.Context, r *rand.Rand) error { return c.Get(ctx, r.IntN(m.keys)) }
}

func (m measurement) stale(c systems.Caller) load.Request {
	return func(ctx context.Context, r *rand.Rand) error { return c.StaleGet(ctx, r.IntN(m.keys)) }
}

func (m measurement) mix(c systems.Caller) load.Request {
	put, get := m.put(c), m.get(c)
	return func(ctx context.Context, r *rand.Rand) error {
		if r.IntN(10) == 0 {
			return put(ctx, r)
		}
		return get(ctx, r)
	}
}

func (m measurement) scan(c systems.Caller) load.Request {
	return func(ctx context.Context, r *rand.Rand) error {
		return c.Scan(ctx, r.IntN(m.keys-scanKeys), scanKeys)
	}
}

func (m measurement) txn(c systems.Caller) load.Request {
	return load.Writes(m.valueBytes, func(ctx context.Context, r *rand.Rand, value []byte) error {
		a := r.IntN(m.keys)
		b := (a + 1 + r.IntN(m.keys-1)) % m.keys // another one
		return c.Txn(ctx, r.IntN(m.keys), a, b, value)
	})
}

// A loop that cannot begin is tried again after beginPause, for beginTime at most. Members elect a leader whenever their machine has stood
// still for a moment, and all loops that were tried meanwhile would fail at once.
const beginPause, beginTime = 10 * time.Millisecond, 5 * time.Second

// notBegun is the error of a loop whose clients, callers or watches could not be set up. No other is tried again: that would hide a failure.
type notBegun struct{ error }

func (e notBegun) Unwrap() error { return e.error }

// loop measures a loop that CheckLoop accepts. Its value is the rate, or for a lone caller the median latency.
func (m measurement) loop(ctx context.Context, name string) (Result, error) {
	giveUp := time.Now().Add(beginTime)
	for try := 1; ; try++ {
		result, err := m.tryLoop(ctx, name)
		again := errors.As(err, new(notBegun)) && !errors.Is(err, systems.ErrUnsupported) && !result.began() // its readers may have failed alone
		if !again || !time.Now().Before(giveUp) || sleep(ctx, beginPause) != nil {
			return result, err
		}
		if try == 1 {
			warn := m.Warn
			if warn == nil {
				warn = m.Log
			}
			warn("%s %s %s: %v; trying again for %v", m.system.Name(), m.way, name, err, beginTime)
		}
	}
}

// began reports whether the result's loop came as far as its measured time.
func (r Result) began() bool { return r.Load != nil && r.Load.Seconds > 0 }

func (m measurement) tryLoop(ctx context.Context, name string) (Result, error) {
	if name == "watch" || name == "watch-each" {
		return m.watch(ctx, name == "watch-each")
	}
	kind, s, err := parseLoop(name)
	if err != nil {
		return Result{}, err
	}
	all, err := m.open(ctx, s)
	if err != nil {
		return Result{}, err
	}
	defer all.close()
	awaitReaders, err := m.startReaders(ctx, s)
	if err != nil {
		return Result{}, err
	}
	summary, err := m.run(ctx, all, s, nil, func(c systems.Caller) load.Request { return requests[kind](m, c) })
	err = errors.Join(err, awaitReaders())
	if errors.Is(err, systems.ErrUnsupported) {
		return Result{}, err
	}
	if summary.Ops == 0 { // a stall has filled it, which must not look like no latency at all
		summary.P50, summary.P99 = m.Plan.Measure, m.Plan.Measure
	}
	result := Result{Load: &summary, Value: summary.OpsPerSecond}
	if s.callers == 1 {
		result.Value = summary.P50.Seconds() * 1000
	}
	return result, err
}
