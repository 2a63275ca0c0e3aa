package ui

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The whole UI must stay small, so that it loads quickly from a distant member.
func TestUIStaysWithinItsSizeLimit(t *testing.T) {
	size := 0
	for _, f := range all() {
		size += len(f.Gzip)
	}
	t.Logf("%d bytes, compressed", size)
	require.Greater(t, size, 10_000)
	require.Less(t, size, 80_000)
}

func TestScriptsLoseOnlyTheirLeadingComments(t *testing.T) {
	script := "// one\n  /**\n   * two\n   */\n/** @type {T} */ (a).b('http://c', '/*'); // three\n/* four */\n"
	require.Equal(t, "\n\n\n\n (a).b('http://c', '/*'); // three\n\n", string(withoutComments([]byte(script))))
}
