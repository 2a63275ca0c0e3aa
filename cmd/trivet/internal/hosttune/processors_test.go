package hosttune

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/cputime"
)

// sampleRepeatedly processes the given number of identical samples.
func (p *processors) sampleRepeatedly(busy float64, samples int) int {
	for range samples {
		p.sample(busy, 0)
	}
	return p.n
}

// GOMAXPROCS drops by one after sustained low load, and doubles as soon as the processors are busy.
func TestGOMAXPROCSRisesAndFallsWithCPUUsage(t *testing.T) {
	p := &processors{least: 1, n: 8, most: 8}
	require.Equal(t, 8, p.sampleRepeatedly(5, 100), "more than barely")
	require.Equal(t, 8, p.sampleRepeatedly(1, underusedSamples-1))
	require.Equal(t, 7, p.sample(1, 0))
	require.Equal(t, 7, p.sampleRepeatedly(1, underusedSamples-1), "a while for each")
	require.Equal(t, 7, p.sample(6*barelyBusy+0.1, 0), "the while is over")
	require.Equal(t, 2, p.sampleRepeatedly(1, 100*underusedSamples), "and no further than it takes")
	require.Equal(t, 1, p.sampleRepeatedly(0, 100*underusedSamples), "never none")
	require.Equal(t, 1, p.sampleRepeatedly(fullyBusy-0.01, 100*underusedSamples))
	require.Equal(t, 2, p.sample(fullyBusy+0.01, 0))
	require.Equal(t, 4, p.sample(2, 0))
	require.Equal(t, 8, p.sample(4, 0))
	require.Equal(t, 8, p.sample(8, 0), "never more than there are")

	p.least = 2
	require.Equal(t, 2, p.sampleRepeatedly(0, 100*underusedSamples), "no fewer than the least")
	p.n = 1
	require.Equal(t, 2, p.sample(0, 0), "at once")
	p.least = 1

	// Under constant load, the value does not oscillate.
	for busy := 0.0; busy < 8; busy += 0.1 {
		settled := p.sampleRepeatedly(busy, 100*underusedSamples)
		for range 100 {
			require.Equal(t, settled, p.sample(busy, 0), "at %v", busy)
		}
	}
}

// If other processes occupy the CPUs, the member's usage is low but its scheduling delays are long.
func TestLongSchedulingDelaysRaiseGOMAXPROCS(t *testing.T) {
	p := &processors{least: 1, n: 1, most: 4}
	require.Equal(t, 1, p.sample(0.4, longWaits))
	require.Equal(t, 2, p.sample(0.4, longWaits+0.01))
	require.Equal(t, 4, p.sample(0.4, 1))
	for range 10 * underusedSamples {
		require.Equal(t, 4, p.sample(0.4, 1))
	}
	require.Equal(t, 2, p.sampleRepeatedly(0.4, 2*underusedSamples))

	require.InDelta(t, 0.25, waits{all: 140, long: 12}.since(waits{all: 100, long: 2}), 1e-9)
	require.Zero(t, waits{all: 7, long: 1}.since(waits{all: 7, long: 1}))
	for range 64 { // the runtime samples one wait in eight
		runtime.Gosched()
	}
	require.NotZero(t, readWaits().all)
}

// Without the process's CPU time, GOMAXPROCS would never be adjusted.
func TestCPUTimeAdvances(t *testing.T) {
	before, ok := cputime.Used()
	if !ok {
		t.Skip("not known on this system")
	}
	for began := time.Now(); ; {
		if now, _ := cputime.Used(); now > before {
			return
		}
		require.Less(t, time.Since(began), time.Minute)
	}
}
