package rows

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNamesOfLoops(t *testing.T) {
	for _, row := range Loops() {
		_, _, err := parseLoop(row)
		require.Equal(t, strings.HasPrefix(row, "watch"), err != nil, row)
	}
	kind, s, err := parseLoop("txn-16+spread+think=2ms+clients=4+h2+readers=3")
	require.NoError(t, err)
	require.Equal(t, "txn", kind)
	require.Equal(t, shape{callers: 16, clients: 4, spread: true, http2: true, think: 2 * time.Millisecond, readers: 3}, s)

	require.NoError(t, CheckLoop("watch-each"))
	for _, name := range []string{"", "put", "put-0", "pu-1", "watch-4", "watch+spread"} {
		require.ErrorContains(t, CheckLoop(name), "is none of put-1, ", name)
	}
	for advice, words := range map[string][]string{
		"with its unit":   {"think", "think=-1s", "think=1"},
		"from 1 to 4":     {"clients=0", "clients=5"},
		"number from 1,":  {"readers", "readers=0"},
		"the options are": {"", "spread=no"},
	} {
		for _, word := range words {
			require.ErrorContains(t, CheckLoop("put-4+"+word), advice, word)
		}
	}
}
