package raftnode

import (
	"crypto/rand"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
)

func TestSimSnapshotSizeEstimateIncludesTheHistory(t *testing.T) {
	const keys, valueBytes, room = 10, 100 << 10, 10 << 20
	space := func() (free, size uint64) { return sizing.LogReserve + 2*room, 1 << 30 }
	runSim(t, 1, func(c *Config) { c.Sizing, c.space = &Sizing{}, space }, func(s *sim) {
		n := s.leader()
		check := func(when string) {
			require.NoError(s.t, n.snapshot())
			require.InDelta(s.t, n.snaps.Bytes(), n.disk.RetainedBytes(), valueBytes, when)
			time.Sleep(2 * time.Second) // virtual
			require.InDelta(s.t, room, n.disk.Budget().RoomBytes, valueBytes, when)
		}
		value := make([]byte, valueBytes)
		for _, when := range []string{"new keys", "overwritten keys"} {
			for i := range keys {
				rand.Read(value)
				require.Nil(s.t, simPut(n, strconv.Itoa(i), string(value), time.Second))
			}
			check(when)
		}
	})
}
