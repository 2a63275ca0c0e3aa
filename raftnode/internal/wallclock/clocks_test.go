package wallclock

import (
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
