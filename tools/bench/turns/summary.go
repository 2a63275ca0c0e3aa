package main

import (
	"fmt"
	"math"
	"strings"
	"text/tabwriter"
	"time"

	"trivet/bench/internal/rows"
)

// stretches is into how many parts a long series of turns is cut for its standard error. Turns that follow each other are alike, as
// when one snapshot lasts for hundreds of them, so to take each by itself would make the error too small (the method of batch means).
const stretches = 20

// stretchSums returns the sums of the stretches, whose lengths differ by one turn at most. Up to that many turns stay as they are.
func stretchSums(turns []float64) []float64 {
	sums := make([]float64, min(len(turns), stretches))
	for i, value := range turns {
		sums[i*len(sums)/len(turns)] += value
	}
	return sums
}

// ratio returns the ratio of the sums of two series of turns, and its standard error by how much their stretches differ from it.
// The error is 0 for a single turn.
func ratio(turns, base []float64) (r, stderr float64) {
	turns, base = stretchSums(turns), stretchSums(base)
	var sum, baseSum, squares float64
	for i := range turns {
		sum, baseSum = sum+turns[i], baseSum+base[i]
	}
	r = sum / baseSum
	for i := range turns {
		squares += math.Pow(turns[i]-r*base[i], 2)
	}
	if n := float64(len(turns)); n > 1 {
		stderr = math.Sqrt(squares*n/(n-1)) / baseSum
	}
	return r, stderr
}

// table returns a line for each contestant: the mean of the row's value, its ratio to the first contestant's, and what a call took.
func table(row string, names []string, results [][]rows.Result) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%s\tmean\tratio\tp50 ms\tp99 ms\tservers µs\tclient µs\tcores busy\n", row)
	values := make([][]float64, len(results))
	for i, turns := range results {
		var value, p50, p99, servers, client, ops, seconds float64
		for _, t := range turns {
			values[i] = append(values[i], t.Value)
			value, p50, p99 = value+t.Value, p50+t.Load.P50.Seconds(), p99+t.Load.P99.Seconds()
			servers, client = servers+t.Load.ServerCPU, client+t.Load.ClientCPU
			ops, seconds = ops+float64(t.Load.Ops), seconds+t.Load.Seconds
		}
		n := float64(len(turns))
		r, stderr := ratio(values[i], values[0])
		fmt.Fprintf(w, "%s\t%.6g\t%.2f ± %.2f\t%.2f\t%.2f\t%.1f\t%.1f\t%.2f\n",
			names[i], value/n, r, stderr, p50/n*1e3, p99/n*1e3, servers/ops*1e6, client/ops*1e6, (servers+client)/seconds)
	}
	w.Flush()
	return text.String()
}

// emptyTurns returns a line for each contestant that had turns without an answer.
func emptyTurns(names []string, results [][]rows.Result) string {
	var text strings.Builder
	for i, turns := range results {
		empty := 0
		for _, t := range turns {
			if t.Load.Ops == 0 {
				empty++
			}
		}
		if empty > 0 {
			fmt.Fprintf(&text, "%s: no answer in %d of %d turns, which count with a rate of 0 and a latency of -measure; raise that if latencies matter\n",
				names[i], empty, len(turns))
		}
	}
	return text.String()
}

// meansFrom returns each contestant's mean of the row's value, without its first turns.
func meansFrom(first int, results [][]rows.Result) string {
	var means []string
	for _, turns := range results {
		sum := 0.0
		for _, t := range turns[first:] {
			sum += t.Value
		}
		means = append(means, fmt.Sprintf("%.6g", sum/float64(len(turns)-first)))
	}
	return strings.Join(means, ", ")
}

// longOverrun is how much longer than planned a turn may take before the frozen members of the others may miss their leader.
const longOverrun = 50 * time.Millisecond

// overruns returns a line for each contestant on how much longer its turns took than planned. Its servers run in that time, and nothing is
// counted, so a stall at the end of a turn is partly hidden.
func overruns(names []string, took [][]time.Duration, planned time.Duration) string {
	var text strings.Builder
	for i, turns := range took {
		var over time.Duration
		long := 0
		for _, d := range turns {
			if over += d - planned; d-planned > longOverrun {
				long++
			}
		}
		fmt.Fprintf(&text, "%s: turns took %.1f %% longer than planned, %d of %d by more than %v\n",
			names[i], 100*over.Seconds()/(planned.Seconds()*float64(len(turns))), long, len(turns), longOverrun)
	}
	return text.String()
}

// failures returns a line for each contestant of which calls have failed.
func failures(names []string, results [][]rows.Result) string {
	var text strings.Builder
	for i, turns := range results {
		var failed, answered uint64
		for _, t := range turns {
			failed, answered = failed+t.Load.Failed, answered+t.Load.Ops
		}
		if failed > 0 {
			fmt.Fprintf(&text, "%s: %d of %d calls failed, and are not counted\n", names[i], failed, failed+answered)
		}
	}
	return text.String()
}
