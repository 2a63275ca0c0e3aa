package poolcmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestByDefaultAHungCommandKeepsItsPartitionsForAboutOneTTL(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		ttl, healthTimeout, want time.Duration
		given                    bool
	}{
		{ttl: 10 * s, healthTimeout: 5 * s, want: 10 * s},
		{ttl: 60 * s, healthTimeout: 5 * s, want: 10 * s},
		{ttl: 3 * s, healthTimeout: s, want: 3 * s},
		{ttl: 3 * s, healthTimeout: 5 * s, want: 6 * s},
		{ttl: 3 * s, healthTimeout: 20 * s, want: 10 * s},
		{ttl: 3 * s, healthTimeout: s, want: 10 * s, given: true},
	} {
		r := poolRun{hung: 10 * s, hungGiven: c.given, healthTimeout: c.healthTimeout}
		require.Equal(t, c.want, r.hangTime(c.ttl), c)
	}
}
