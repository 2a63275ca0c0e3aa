package duplicates

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFinderReportsEveryDuplicateKeyAtAnyMemoryLimit(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	for _, memoryBytes := range []int{1, 1000, 1 << 20} {
		f := Finder{memoryBytes: memoryBytes}
		random := rand.New(rand.NewPCG(1, 2))
		firstRow, want, got := map[string]int64{}, map[int64]int64{}, map[int64]int64{}
		for row := range int64(2000) {
			key := strconv.Itoa(random.IntN(3000))
			if first, seen := firstRow[key]; seen {
				want[row] = first
			} else {
				firstRow[key] = row
			}
			require.NoError(t, f.Add(Entry{Key: []byte(key), Row: row, Line: row + 2}))
			require.Less(t, f.pendingBytes, memoryBytes)
		}
		require.NoError(t, f.Each(func(first, repeat Entry) error {
			require.Equal(t, repeat.Row+2, repeat.Line)
			got[repeat.Row] = first.Row
			return f.Mark(repeat.Row)
		}))
		require.Equal(t, want, got)
		for row := range int64(2001) {
			marked, err := f.Marked(row)
			require.NoError(t, err)
			_, repeats := want[row]
			require.Equal(t, repeats, marked, "row %d", row)
		}
		files, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, files, "a killed process would leave these behind")
		f.Close()
	}
}
