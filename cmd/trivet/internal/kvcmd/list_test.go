package kvcmd

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/clitest"
	"trivet/trivettest"
)

// interruptedOutput calls interrupt before its first write.
type interruptedOutput struct {
	text      strings.Builder
	interrupt func()
}

func (o *interruptedOutput) Write(p []byte) (int, error) {
	o.interrupt()
	return o.text.Write(p)
}

func TestAListOutlastsTheHistory(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	c, value := cluster.Client(), strings.Repeat("x", 100<<10)
	var want strings.Builder
	for i := range 10 { // more than one page
		key := fmt.Sprint("k/", i)
		_, err := c.Put(t.Context(), key, []byte(value))
		require.NoError(t, err)
		fmt.Fprintf(&want, "%s\t%s\n", key, value)
	}
	out := interruptedOutput{interrupt: sync.OnceFunc(func() {
		deleted, err := c.DeleteRange(t.Context(), client.Prefix("k/"))
		require.NoError(t, err)
		require.NoError(t, c.Compact(t.Context(), deleted.Revision))
	})}
	status, stderr := clitest.Execute(t, NewList(), nil, &out, "k/", "--endpoints", cluster.Endpoints()[0], "--timeout", "1m")
	require.Zero(t, status, stderr)
	require.True(t, want.String() == out.text.String())
}

// Only a list with --after uses the client's pages.
func TestAStreamedListPrintsTheSameAsAPagedOne(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	for _, text := range []string{"plain", "\xff", "a\x00", "é\u2028<\t", `"`, "\x7f"} {
		_, err := cluster.Client().Put(t.Context(), "k/"+text, []byte(text), client.WithTTL(time.Hour), client.Evictable())
		require.NoError(t, err)
	}
	_, err := cluster.Client().Put(t.Context(), "k/empty", nil)
	require.NoError(t, err)
	list := func(args ...string) string {
		var out strings.Builder
		status, stderr := clitest.Execute(t, NewList(), nil, &out, append(args, "k/", "--endpoints", cluster.Endpoints()[0], "--timeout", "1m")...)
		require.Zero(t, status, stderr)
		return out.String()
	}
	for _, flags := range []string{"", "--json", "--keys-only", "--keys-only --json", "--reverse --limit 3"} {
		require.Equal(t, list(append(strings.Fields(flags), "--after", "")...), list(strings.Fields(flags)...), flags)
	}
}
