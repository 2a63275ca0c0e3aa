package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A lone caller waits for one step after the other, and for the slower of two disks.
func TestALoneCallerWaitsForEachStep(t *testing.T) {
	const us = time.Microsecond
	c := costs{
		client: cost{10 * us, 0}, request: cost{20 * us, 0}, propose: cost{30 * us, 0}, follow: cost{40 * us, 0}, commit: cost{50 * us, 0}, apply: cost{60 * us, 0},
		sync: cost{100 * us, 0}, network: 5 * us,
	}
	o := simulate(setting{cores: 8, callers: 1, perClient: 1, groups: 1}, c)
	// To the leader and back, to the follower and back: four times the network.
	const round = 10*us + 20*us + 30*us + 40*us + 100*us + 50*us + 60*us + 4*5*us
	require.InEpsilon(t, 1/round.Seconds(), o.puts, 0.01)
}

func TestTheSlowestPartIsTheLimit(t *testing.T) {
	const us = time.Microsecond
	many := setting{cores: 4, callers: 4096, perClient: 64, groups: 1}
	o := simulate(many, costs{apply: cost{0, 2 * us}})
	require.InEpsilon(t, 500_000, o.puts, 0.02)
	require.Equal(t, "the one that applies 100 %", o.limit())

	o = simulate(many, costs{request: cost{0, 10 * us}}) // any core can do it
	require.InEpsilon(t, 400_000, o.puts, 0.02)
	require.InDelta(t, 1, o.cores, 0.01)

	o = simulate(many, costs{sync: cost{0, 4 * us}})
	require.InEpsilon(t, 250_000, o.puts, 0.02)

	// Three groups have three that apply.
	many.groups, many.cores = 3, 32
	o = simulate(many, costs{apply: cost{0, 2 * us}})
	require.Greater(t, o.puts, 1_300_000.0)
}
