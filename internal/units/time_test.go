package units

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnOffsetMayFollowGMTOrUTC(t *testing.T) {
	for zone, want := range map[string]string{"GMT+4": "13:10", "GMT+5:30": "11:40", "GMT-7": "00:10", "utc+10": "07:10", "GMT+0530": "11:40"} {
		got, _, err := ParseTime("2026/04/17 5:10:41 PM "+zone, TimeOptions{})
		require.NoError(t, err, zone)
		require.Equal(t, want, got.UTC().Format("15:04"), zone)
	}
	for _, zone := range []string{"GMT+", "GMT+25", "GMT+4:60", "GMTGMT+4"} {
		_, _, err := ParseTime("2026/04/17 5:10:41 PM "+zone, TimeOptions{})
		require.ErrorIs(t, err, ErrNotATime, zone)
	}
}
