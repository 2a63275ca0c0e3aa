package backupcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store"
)

func TestRestoreReportsExpiredKeysAndDueJobsBeforeConfirmation(t *testing.T) {
	for unixMS, want := range map[uint64]string{1: `^trivet: overdue in this backup: 2 keys, .* and 1 job`, store.MaxUnixMS: `^$`} {
		file := overdueSnapshot(t, unixMS)
		var stderr strings.Builder
		cmd := &cobra.Command{}
		cmd.SetIn(strings.NewReader(""))
		cmd.SetErr(&stderr)
		require.ErrorContains(t, new(replaceFlags).replaceState(cmd, file, "backup", savedTokens{}), "pass --yes")
		require.Regexp(t, want, stderr.String())
	}
}

// overdueSnapshot returns a snapshot with the keys a and b and a job, which are all due at the given time.
func overdueSnapshot(t *testing.T, unixMS uint64) *os.File {
	commands := []*trivetpb.Command{{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Settings: &trivetpb.Settings{Level: store.Level}}}}}
	for _, op := range []*trivetpb.Op{
		{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("a"), ExpiresAtMs: unixMS}}},
		{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("b"), ExpiresAtMs: unixMS}}},
		{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("ttl"), TtlMs: 1000}}},
		{Op: &trivetpb.Op_Enqueue{Enqueue: &trivetpb.EnqueueOp{Queue: []byte("mail"), RunAtMs: unixMS}}},
	} {
		commands = append(commands, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}})
	}
	state := store.New()
	_, err := state.Apply(1, &trivetpb.Entry{Commands: commands})
	require.NoError(t, err)
	view, err := state.View(0)
	require.NoError(t, err)
	defer view.Close()
	file, err := os.Create(filepath.Join(t.TempDir(), "backup"))
	require.NoError(t, err)
	t.Cleanup(func() { file.Close() })
	require.NoError(t, view.WriteSnapshot(file))
	_, err = file.Seek(0, 0)
	require.NoError(t, err)
	return file
}
