package sizing

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSizingTableInTheDocsMatchesTheFormulas(t *testing.T) {
	page, err := os.ReadFile("../../docs/sizing.md")
	require.NoError(t, err)
	for _, memory := range []uint64{512 << 20, 1 << 30, 2 << 30, 8 << 30, 16 << 30} {
		data := Capacity(memory, 0, 0)
		disk := DiskFor(data)
		require.Equal(t, memory, MemoryFor(data, 0))
		require.Equal(t, data, Capacity(0, disk, 0))
		for _, reserved := range []uint64{data / 8, data / 2, data, UnknownReserve} {
			require.Equal(t, memory, MemoryFor(Capacity(memory, 0, reserved), reserved))
		}
		require.Contains(t, string(page), fmt.Sprintf("| %d | %d | %d | %d | %d | %d |", memory>>20, disk>>20, data>>20, min(History(BaseCapacity(memory, 0), data, 0)>>20, 512), Scale(256, memory), min(Connections(memory), 32768)))
	}
}
