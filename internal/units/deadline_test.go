package units

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseDeadlineAcceptsCommonFormats(t *testing.T) {
	for _, text := range []string{
		"2030-01-02T15:04:05Z", "2030-01-02t15:04:05z\r\n", "2030-01-02T17:04:05+02:00", "2030-01-02T17:04:05 02:00",
		"2030-01-02 15:04:05+00", "2030-01-02 10:04:05 -0500", "2030-01-02T15:04:04.999001Z",
	} {
		ms, err := ParseDeadline(text)
		require.NoError(t, err, text)
		require.Equal(t, "2030-01-02T15:04:05Z", FormatDeadline(ms), text)
	}
	for _, text := range []string{"2040-01-02T09:00+01:00", "2040-01-02T08:00Z", "2040-01-02T09:00 01:00", "2 Jan 2040 8:00 UTC"} {
		ms, err := ParseDeadline(text)
		require.NoError(t, err, text)
		require.Equal(t, "2040-01-02T08:00:00Z", FormatDeadline(ms), text)
	}
	for _, text := range []string{"2030-01-02 15:04", "01/02/2030 15:04Z", "", "1893596645", "2030-01-02", "2030-01-02T15:04:05", "0001-01-01T00:00:00Z", "1970-01-01T00:00:00Z"} {
		_, err := ParseDeadline(text)
		require.Error(t, err, text)
	}
}

func FuzzDeadline(f *testing.F) {
	f.Add("9999-12-31 23:59:59.9999+00")
	f.Fuzz(func(t *testing.T, text string) {
		if ms, err := ParseDeadline(text); err == nil {
			again, err := ParseDeadline(FormatDeadline(ms))
			require.NoError(t, err)
			require.Equal(t, ms, again)
		}
	})
}
