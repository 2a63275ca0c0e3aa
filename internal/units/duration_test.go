package units

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"10s": 10 * time.Second, " 10 s ": 10 * time.Second, "1min": time.Minute, "1 Min 30 sec": 90 * time.Second, "2d": 48 * time.Hour,
		"1 week": 168 * time.Hour, "1.5h": 90 * time.Minute, "0.5 d": 12 * time.Hour, "200 ms": 200 * time.Millisecond, "-5 m": -5 * time.Minute,
		"0.7d": 1008 * time.Minute, "400.7 days": 577008 * time.Minute, "1H30M": 90 * time.Minute,
		"1h30m": 90 * time.Minute, "0": 0, "10S": 10 * time.Second, "3 µs": 3 * time.Microsecond, "10 years": 3650 * 24 * time.Hour,
	} {
		got, err := ParseDuration(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for text, why := range map[string]string{
		"10": "use 10s, 10m or 10h", "1.5": "use 1.5s", "": "such as", "s": "such as", "10 parsecs": "such as", "1 month": "such as",
		"1M": "30d", " 2 M ": "30d", "10s,": "such as", "s10": "such as", "9999999999999d": "such as",
	} {
		_, err := ParseDuration(text)
		require.ErrorContains(t, err, why, text)
	}
}
