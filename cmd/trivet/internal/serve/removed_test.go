package serve

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRemovedMemberLingersForTheShutdownDelay(t *testing.T) {
	for name, c := range map[string]struct {
		delay   time.Duration
		signals int
		want    time.Duration
	}{
		"no delay":             {0, 0, removedTime},
		"no delay, one signal": {0, 1, 0},
		"a short delay":        {removedTime / 2, 0, removedTime},
		"a delay":              {time.Minute, 0, time.Minute},
		"a delay, one signal":  {time.Minute, 1, time.Minute},
		"a delay, two signals": {time.Minute, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				signals := make(chan os.Signal, c.signals)
				for range c.signals {
					signals <- os.Interrupt
				}
				began := time.Now()
				lingerAfterRemoval(c.delay, signals)
				require.Equal(t, c.want, time.Since(began)) // virtual
			})
		})
	}
}
