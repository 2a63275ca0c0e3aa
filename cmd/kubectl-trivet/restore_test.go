package main

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFinishedRestoreDoesNotAskToBeRepeated(t *testing.T) {
	f := newFake(t, t.TempDir(), 0)
	_, err := f.plugin("certs")
	require.NoError(t, err)
	f = newFake(t, f.dir, 3)
	restores := 0
	run := func(ctx context.Context, args []string, stdin []byte, stdout, stderr io.Writer) error {
		switch {
		case args[4] == "deployment":
			return json.NewEncoder(stdout).Encode(f.objects("statefulset")["trivet"])
		case args[3] == "create" && strings.Contains(string(stdin), `"kind":"Pod"`):
			restores++
			f.tasks["trivet-restore"] = taskResult{succeeded: true}
			return nil
		case restores == 1 && slices.Contains(args, "pod/trivet-restore"):
			f.failAt, f.applied = f.calls+1, true
		}
		return f.run(ctx, args, stdin, stdout, stderr)
	}
	if err := f.pluginWith(run, nil, "restore --to 5 --yes"); err != nil && strings.Contains(err.Error(), "run the command again") {
		require.NoError(t, f.pluginWith(run, nil, "restore --to 5 --yes"))
	}
	require.Equal(t, 1, restores, "the second restore discards the writes since the first")
}
