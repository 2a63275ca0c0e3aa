package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/systems"
)

const testBinary = "../../../bin/trivet"

// postgresDir returns a directory that PostgreSQL's user can enter. It skips the test without PostgreSQL.
func postgresDir(t *testing.T) string {
	if _, err := (systems.Postgres{}).Version(t.Context()); err != nil {
		t.Skip("PostgreSQL is not installed")
	}
	dir, err := os.MkdirTemp("", "trivet-bench")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	require.NoError(t, os.Chmod(dir, 0o755))
	return dir
}

func TestOrdersReportEveryOperation(t *testing.T) {
	for _, mode := range []struct{ single, secure bool }{{}, {single: true}, {secure: true}} {
		var out strings.Builder
		b := ordersBench{systems.Trivet{Binary: testBinary, Single: mode.single}, 500, 50 * time.Millisecond, mode.secure}
		require.NoError(t, b.run(t.Context(), postgresDir(t), &out))
		require.Equal(t, !mode.single, strings.Contains(out.String(), "PostgreSQL"))
		for _, operation := range []string{"Import", "Get", "Patch", "Query"} {
			require.Regexp(t, operation+`, per second \| [1-9]`, out.String())
			require.Contains(t, out.String(), operation+", CPU µs of the busiest server")
		}
		require.Regexp(t, `Get, connections \| (8|64)\.0 `, out.String())
	}
}
