package benchcmd

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestBenchWritesNoValueTwice(t *testing.T) {
	const keys, puts = loadOps + 1, 20
	c := trivettest.Start(t, trivettest.Nodes(1)).Client()
	b := &bench{benchFlags: &benchFlags{keys: keys, valueBytes: 16, prefix: "bench/"}, client: c}
	seen := map[string]bool{}

	require.NoError(t, b.load(t.Context(), io.Discard))
	for item, err := range c.List(t.Context(), client.Prefix(b.prefix)) {
		require.NoError(t, err)
		require.Len(t, item.Value, 16)
		seen[string(item.Value)] = true
	}
	require.Equal(t, keys, len(seen))

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	sent := 0
	b.put = func(_ context.Context, _ string, value []byte) error {
		require.Len(t, value, 16)
		seen[string(value)] = true
		if sent++; sent == puts {
			stop()
		}
		return nil
	}
	b.work(ctx, &benchWorker{}, time.Time{})
	require.Equal(t, keys+puts, len(seen))
}

func TestMixFlagParsesGetAndPutPercentages(t *testing.T) {
	for text, gets := range map[string]int{"put": 0, "get": 100, "90/10": 90, "0/100": 0} {
		var m mix
		require.NoError(t, m.Set(text))
		require.Equal(t, gets, m.getPercent)
	}
	for _, text := range []string{"", "puts", "90", "90/20", "-10/110", "a/b", "50/50/0"} {
		require.Error(t, new(mix).Set(text), text)
	}
}
