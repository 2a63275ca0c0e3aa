package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/cli"
)

// tools/scripts/compat/names passes a release's flags in RELEASED_TOLD, as lines such as "trivet put: --ttl".
// The test appends to the file that LOST names each flag whose environment variable no longer has an effect.
func TestReleasedVariablesStillApply(t *testing.T) {
	path := os.Getenv("RELEASED_TOLD")
	if path == "" {
		t.Skip("RELEASED_TOLD is not set: tools/scripts/compat/names does")
	}
	released, err := os.ReadFile(path)
	require.NoError(t, err)
	lost, err := os.OpenFile(os.Getenv("LOST"), os.O_APPEND|os.O_WRONLY, 0)
	require.NoError(t, err)
	defer lost.Close()
	samples := map[string]string{"bool": "true", "int": "1", "int64": "1", "uint": "1", "uint64": "1", "duration": "2s", "size": "1MiB", "mix": "get"}
	seen := 0
	for line := range strings.Lines(string(released)) {
		command, flag, ok := strings.Cut(strings.TrimSpace(line), ": --")
		if !ok || flag == "help" || flag == "version" {
			continue
		}
		cmd, _, err := newRoot().Find(strings.Fields(command)[1:])
		require.NoError(t, err)
		f := cmd.Flags().Lookup(flag)
		if f == nil {
			continue // the script reports removed flags itself
		}
		seen++
		name := "TRIVET_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
		value, ok := samples[f.Value.Type()]
		if !ok {
			value = f.DefValue
		}
		if value == "" || value == "[]" {
			value = "x"
		}
		t.Run(command+" "+name, func(t *testing.T) {
			t.Setenv(name, value)
			if err := cli.ApplyEnv(cmd); err != nil || !f.Changed {
				fmt.Fprintf(lost, "%s: %s\n", command, name)
			}
		})
	}
	require.Greater(t, seen, 100)
}
