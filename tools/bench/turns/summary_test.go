package main

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/load"
	"trivet/bench/internal/rows"
)

func TestWhatChangesForAllIsNoError(t *testing.T) {
	r, stderr := ratio([]float64{20, 200, 60}, []float64{10, 100, 30})
	require.Equal(t, []float64{2, 0}, []float64{r, stderr})
	// Beside a steady base it is the standard error of the mean.
	r, stderr = ratio([]float64{10, 30}, []float64{10, 10})
	require.Equal(t, []float64{2, 1}, []float64{r, stderr})
}

func TestCuttingARunIntoShorterTurnsDoesNotShrinkItsError(t *testing.T) {
	// Half of the run is at a third of the speed of the other half.
	errorWith := func(n int) float64 {
		turns := slices.Concat(slices.Repeat([]float64{10}, n/2), slices.Repeat([]float64{30}, n/2))
		r, stderr := ratio(turns, slices.Repeat([]float64{10}, n))
		require.Equal(t, 2.0, r)
		return stderr
	}
	require.InDelta(t, 0.23, errorWith(20), 0.01)
	require.InDelta(t, errorWith(20), errorWith(5510), 0.01)
}

func TestNamesOfContestants(t *testing.T) {
	system, way, trivet, turns, err := parts("trivet:go:old/trivet:old/turns")
	require.NoError(t, err)
	require.Equal(t, []string{"trivet", "go", "old/trivet", "old/turns"}, []string{system, way, trivet, turns})
	_, _, trivet, _, err = parts("trivet:http")
	require.NoError(t, err)
	require.Equal(t, "../../bin/trivet", trivet)
	_, _, _, _, err = parts("redis")
	require.ErrorContains(t, err, "SYSTEM:WAY")
}

func TestOverruns(t *testing.T) {
	const ms = time.Millisecond
	require.Equal(t, "a: turns took 40.0 % longer than planned, 1 of 2 by more than 50ms\n",
		overruns([]string{"a"}, [][]time.Duration{{110 * ms, 170 * ms}}, 100*ms))
}

func TestProgressIsOfTheLatestTurns(t *testing.T) {
	require.Equal(t, "3, 30", meansFrom(1, [][]rows.Result{{{Value: 100}, {Value: 2}, {Value: 4}}, {{Value: 100}, {Value: 20}, {Value: 40}}}))
}

func TestFailedCallsAreTold(t *testing.T) {
	results := [][]rows.Result{{{Load: &load.Summary{Ops: 5}}}, {{Load: &load.Summary{Ops: 5}}, {Load: &load.Summary{Ops: 1, Failed: 2}}}}
	require.Equal(t, "b: 2 of 8 calls failed, and are not counted\n", failures([]string{"a", "b"}, results))
}
