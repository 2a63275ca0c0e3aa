package disk

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestSpaceReportsFreeAndTotalBytes(t *testing.T) {
	free, size := SpaceOf(t.TempDir()).Bytes()
	require.Positive(t, free)
	require.Greater(t, size, free)
}

// A hung file system blocks no caller, and only one goroutine waits for it.
func TestSpaceDoesNotBlockOnAHungFileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked, response := 0, make(chan uint64)
		s := &Space{read: func(string) (uint64, uint64) { asked++; return <-response, 100 }}
		go func() { response <- 7 }()
		free, size := s.Bytes()
		require.Equal(t, []uint64{7, 100}, []uint64{free, size})
		for range 3 {
			free, _ = s.Bytes()
			require.EqualValues(t, 7, free, "what was read last")
		}
		require.Equal(t, 2, asked)
		response <- 8
		synctest.Wait()
		go func() { response <- 9 }()
		free, _ = s.Bytes()
		require.EqualValues(t, 9, free)
	})
}
