package cli

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIntegerFlagsAreValidatedAndNormalized(t *testing.T) {
	for _, text := range []string{"", "seven", "1.5", "-1", "18446744073709551616"} {
		_, err := typedUint(text)
		require.ErrorContains(t, err, "must be an unsigned integer", text)
	}
	signed, err := typedInt("-010")
	require.NoError(t, err)
	require.Equal(t, "-10", signed)
}

func TestBooleanFlagsAcceptInformalSpellings(t *testing.T) {
	for text, want := range map[string]string{"TRUE": "true", "1": "true", "Yes\r": "true", "F": "false", " no": "false", "off": "false"} {
		plain, err := typedBool(text)
		require.NoError(t, err, text)
		require.Equal(t, want, plain, text)
	}
	_, err := typedBool("maybe")
	require.EqualError(t, err, "must be true or false")
}
