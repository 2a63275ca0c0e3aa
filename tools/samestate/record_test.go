//go:build ignore

package store

import (
	"math/rand/v2"
	"testing"

	"trivet/internal/trivetpb"
)

// TestRecordGeneratedLogs starts logs at every level. Half of them later rise to the newest.
func TestRecordGeneratedLogs(t *testing.T) {
	const seedsPerLevel, steps = 12, 400
	for seed := range uint64((Level + 1) * seedsPerLevel) {
		s, level := New(), seed/seedsPerLevel
		if seed%4 >= 2 {
			s.eagerWork = 0
		}
		g := &explorer{Rand: rand.New(rand.NewPCG(seed, 167)), s: s, unixMS: 1 << 40}
		apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{g.marker(level)}})
		for step := range steps {
			if step == steps/2 && seed%2 == 1 {
				level = Level
			}
			entry := g.entry(level)
			if s.Level() >= 13 {
				entry.LatestUnixMs = g.unixMS + 5
				for _, c := range entry.Commands {
					c.RealTime = c.GetOp() != nil && g.oneIn(2)
				}
			}
			apply(t, s, entry)
			if step%50 == 49 {
				g.backups = append(g.backups, snapshotOf(t, s).Bytes())
			}
		}
	}
}
