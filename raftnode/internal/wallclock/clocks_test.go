package wallclock

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMajorityIsTheTimeThatMostVotersHaveReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Clocks
		majority := func() uint64 {
			ms, _ := c.Read([]string{"a", "b", "c"}, "a", time.Now().Add(time.Hour))
			return ms
		}
		c.Observe("replica", time.Now(), 0)
		require.Zero(t, majority())
		c.Observe("b", time.Now(), 0)
		time.Sleep(time.Second)
		require.EqualValues(t, time.Now().UnixMilli(), majority())
		c.Observe("b", time.Now().Add(-time.Second), time.Second)
		require.EqualValues(t, time.Now().UnixMilli(), majority(), "a delayed response")
		c.Observe("b", time.Now().Add(-time.Second), 0)
		require.EqualValues(t, time.Now().UnixMilli()-1000, majority(), "a clock that was set back")
		time.Sleep(maxAge + 1)
		require.Zero(t, majority())
	})
}

func TestOneWrongClockKeepsTheTrueTimeBetweenTheBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 40 * time.Millisecond
		all := []string{"a", "b", "c", "d", "e"}
		for n := 2; n <= len(all); n++ {
			for up := n/2 + 1; up <= n; up++ {
				for _, wrong := range all[:up] {
					for _, skew := range []time.Duration{time.Hour, -time.Hour} {
						clock := func(id string) time.Time { return time.Now().Add(map[string]time.Duration{wrong: skew}[id]) }
						var c Clocks
						for _, id := range all[1:up] {
							c.Observe(id, clock(id).Add(-roundTrip), roundTrip)
						}
						majority, latest := c.Read(all[:n], "a", clock("a"))
						now, what := uint64(time.Now().UnixMilli()), fmt.Sprintf("%d of %d up, %s wrong by %v", up, n, wrong, skew)
						require.True(t, majority != 0 && majority <= now && now <= latest, what)
						if up > n/2+1 {
							require.LessOrEqual(t, latest-majority, uint64(roundTrip.Milliseconds()), what)
						}
					}
				}
			}
		}
	})
}

func TestWithoutRecentReadingsOnlyTheLatestTimeIsEstimated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Clocks
		read := func() []uint64 {
			majority, latest := c.Read([]string{"a", "b", "c"}, "a", time.Now().Add(-time.Hour))
			return []uint64{majority, latest}
		}
		c.Read([]string{"a"}, "a", time.Now())
		c.Observe("replica", time.Now(), 0)
		require.Equal(t, []uint64{0, 0}, read(), "the member's own clock is no evidence, even if it was the sole voter")
		c.Observe("b", time.Now(), 0)
		time.Sleep(2 * maxAge)
		require.Equal(t, []uint64{0, uint64(time.Now().UnixMilli())}, read())
	})
}

// A frozen host's readings are as late as its own clock, and must not outvote a clock that was read since.
func TestReadingsFromBeforeAFreezeDoNotLowerTheLatestTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Clocks
		c.Observe("b", time.Now(), 0)
		c.Observe("c", time.Now(), 0)
		c.Observe("c", time.Now().Add(time.Hour), 0)
		_, latest := c.Read([]string{"a", "b", "c"}, "a", time.Now())
		require.EqualValues(t, time.Now().Add(time.Hour).UnixMilli(), latest)
	})
}

func TestAClockThatJumpsAheadIsOutvotedByTheNextProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 2 * time.Millisecond
		var c Clocks
		c.Observe("b", time.Now(), roundTrip)
		c.Observe("c", time.Now(), 0)
		c.Observe("c", time.Now().Add(time.Hour), 0)
		c.Observe("b", time.Now().Add(-roundTrip/2), roundTrip)
		_, latest := c.Read([]string{"a", "b", "c"}, "a", time.Now())
		require.LessOrEqual(t, latest, uint64(time.Now().Add(roundTrip).UnixMilli()))
	})
}
