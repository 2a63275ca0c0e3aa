package units

import (
	"strings"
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

func FuzzBothParsersOfTimesAgree(f *testing.F) {
	for _, text := range []string{"2026-01-02 15:04:05+00", "2026-01-02  5:04:05,1234567891-24", "2026-02-30 15:04:05+01", "0000-01-01 00:00:00+01", "2026-01-02 15:04:05+25"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if text = strings.TrimSpace(text); !strings.Contains(text, " ") {
			return
		}
		want, _, wantErr := parseAnyTime(text, TimeOptions{})
		got, _, err := ParseTime(text, TimeOptions{})
		require.Equal(t, wantErr, err)
		require.True(t, want.Equal(got))
	})
}
