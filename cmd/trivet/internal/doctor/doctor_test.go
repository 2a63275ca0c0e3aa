package doctor

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSyncs(t *testing.T) {
	dir := t.TempDir()
	f := Syncs(dir)
	require.NotEqual(t, Problem, f.Level, f.Found)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left, "the folder may be that of a member")
	require.Equal(t, Problem, Syncs(filepath.Join(dir, "none", "none")).Level)
	require.Contains(t, Syncs(filepath.Join(dir, "new")).Found, "measured in "+dir+",", "where it is to be")

	require.Equal(t, OK, judgeSyncs("", time.Millisecond, 9*time.Millisecond, 1).Level)
	require.Contains(t, judgeSyncs("", time.Millisecond, 11*time.Millisecond, 1).Remedy, "faster disk")
	require.Contains(t, judgeSyncs("", 5*time.Microsecond, time.Millisecond, 1).Remedy, "honors fsync")
}

func TestSpace(t *testing.T) {
	dir := t.TempDir()
	for _, f := range Space(dir, 1, true) {
		require.Equal(t, OK, f.Level, f.Found)
	}
	require.Equal(t, Warning, Space(dir, 1<<60, false)[0].Level, "no disk has room for such a log")
	require.EqualValues(t, 5<<30+128<<20+12<<30, spaceNeeded(256<<20, 4<<30, false), "a large state waits for as much log")
	require.EqualValues(t, 5<<20+128<<20+12<<30, spaceNeeded(4<<20, 4<<30, true), "unless the flag is lowered")
}
