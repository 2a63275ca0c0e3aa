package rowfile

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAMatcherAgreesWithItsRegularExpression(t *testing.T) {
	parts := []string{"1", "07", "e", "E", "T", "Z", "am", "P", "Sept", "mar", "x", "abcdef", "true", "FALSE", " ", "\n", "\t", "'", "=", "-", ".", ":", "$", "٣", "ſ", "\xff", "\x00"}
	m, random, matches := newMatcher(reinterpreted), rand.New(rand.NewPCG(1, 2)), map[bool]int{}
	for range 30_000 {
		var text []byte
		for range random.IntN(6) {
			text = append(text, parts[random.IntN(len(parts))]...)
		}
		want := reinterpreted.Match(text)
		require.Equal(t, want, m.match(text), "%q", text)
		matches[want]++
	}
	require.Greater(t, min(matches[true], matches[false]), 5000)
}
