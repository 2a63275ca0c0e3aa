package main

import (
	"slices"
	"time"

	"trivet/bench/internal/load"
	"trivet/internal/histogram"
)

// latencyLimitMS is the p99 below which a rate counts as sustained.
const latencyLimitMS = 50

// A point is the result of offering one rate to one contestant.
type point struct {
	Offered int `json:"offered_per_second"`
	// Served counts successes.
	Served float64 `json:"served_per_second"`
	// Failed is the share of requests that failed, timed out or were dropped.
	Failed float64 `json:"failed_share"`
	// P50 and P99 cover all requests, and count each failure as a timeout. The others cover successes.
	P50      float64 `json:"p50_ms"`
	P99      float64 `json:"p99_ms"`
	ReadP50  float64 `json:"read_p50_ms"`
	ReadP99  float64 `json:"read_p99_ms"`
	WriteP50 float64 `json:"write_p50_ms"`
	WriteP99 float64 `json:"write_p99_ms"`
	// Costs are per success. The client's includes the load generator.
	ServerCPU    float64 `json:"server_cpu_us"`
	ClientCPU    float64 `json:"client_cpu_us"`
	PeerMessages float64 `json:"peer_messages"`
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1e3 }

// A tally sums up the turns at one rate.
type tally struct {
	load.Result
	serverSeconds, clientSeconds float64
	peerMessages                 int
}

func (t *tally) add(r *load.Result, before, after usage) {
	t.Reads.Merge(&r.Reads)
	t.Writes.Merge(&r.Writes)
	t.Failures.Merge(&r.Failures)
	t.Dropped += r.Dropped
	t.Elapsed += r.Elapsed
	t.serverSeconds += after.serverSeconds - before.serverSeconds
	t.clientSeconds += after.clientSeconds - before.clientSeconds
	t.peerMessages += load.SegmentsBetween(before.peerMessages, after.peerMessages)
}

func (t *tally) point(rate int) point {
	r := &t.Result
	failed := int(r.Failures.Count) + r.Dropped
	var all histogram.Histogram
	all.Merge(&r.Reads)
	all.Merge(&r.Writes)
	for range failed {
		all.Add(requestTimeout)
	}
	n := float64(max(r.Succeeded(), 1))
	return point{
		Offered: rate, Served: r.Rate(), Failed: float64(failed) / float64(all.Count),
		P50: milliseconds(all.Quantile(0.5)), P99: milliseconds(all.Quantile(0.99)),
		ReadP50: milliseconds(r.Reads.Quantile(0.5)), ReadP99: milliseconds(r.Reads.Quantile(0.99)),
		WriteP50: milliseconds(r.Writes.Quantile(0.5)), WriteP99: milliseconds(r.Writes.Quantile(0.99)),
		ServerCPU:    t.serverSeconds * 1e6 / n,
		ClientCPU:    t.clientSeconds * 1e6 / n,
		PeerMessages: float64(t.peerMessages) / n,
	}
}

func (p point) sustained() bool { return p.P99 < latencyLimitMS }

// saturated goes by the median, so that a single stall does not end a sweep.
func (p point) saturated() bool { return p.P50 >= latencyLimitMS }

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
