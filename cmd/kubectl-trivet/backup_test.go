package main

import (
	"context"
	"encoding/json"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBackupRestartSparesTheMembersOfAnotherRelease(t *testing.T) {
	other := &cluster{name: objectName("shop-backup")}
	var deleted []string
	c := &cluster{name: objectName("shop"), console: newConsole(nil, io.Discard, io.Discard)}
	c.run = func(_ context.Context, args []string, _ []byte, stdout, _ io.Writer) error {
		var pods []pod
		switch {
		case args[3] == "delete":
			deleted = append(deleted, args[len(args)-1])
		case args[4] != "pod":
			return nil
		case args[5] == "--selector="+nameLabel+"="+other.name:
			for _, id := range other.ids(3) {
				pods = append(pods, pod{Metadata: metadata{Name: id}})
			}
		}
		return json.NewEncoder(stdout).Encode(fields{"items": pods})
	}
	require.NoError(t, c.restartBackup(t.Context()))
	require.Empty(t, deleted)
}
