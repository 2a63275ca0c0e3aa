package store

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

var (
	firstSeed = flag.Uint64("first-seed", 0, "first seed of TestEveryReachableStateCanBeLoaded")
	seedCount = flag.Uint64("seeds", 8, "number of seeds of TestEveryReachableStateCanBeLoaded")
)

// TestEveryReachableStateCanBeLoaded applies random entries to a replicaSet.
func TestEveryReachableStateCanBeLoaded(t *testing.T) {
	longtest.Skip(t)
	// A run starts at one level, and may be raised to another in its second half.
	levels := [][2]uint64{{Level, Level}, {levels.Groups, levels.Groups}, {Level - 1, Level}, {Level, Level}, {levels.Data, Level}, {1, levels.Etcd}, {levels.Groups, Level}}
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { explore(t, seed, levels[seed%uint64(len(levels))]) })
	}
}

func explore(t *testing.T, seed uint64, levels [2]uint64) {
	const steps = 150
	// Without eager work, every deleted document becomes stale.
	replicas := newReplicaSet(t, [...]uint64{defaultEagerWork, 0}[seed%2])
	replayed, reloaded := replicas.replayed, replicas.reloaded
	g := &explorer{Rand: rand.New(rand.NewPCG(seed, 9)), s: replayed, unixMS: 1 << 40}
	entry := &trivetpb.Entry{Commands: []*trivetpb.Command{g.marker(levels[0])}}
	defer func() {
		if t.Failed() {
			t.Logf("level %d, entry %d: %v", replayed.Level(), replayed.Index(), entry)
		}
	}()
	for step := range steps {
		file := replicas.apply(entry)
		if step%30 == 29 {
			replicas.movePin()
		}
		if step%10 == 9 {
			require.Equal(t, recordsOf(t, replayed), recordsOf(t, reloaded))
			requireSound(t, replayed, false)
			_, err := VerifySnapshot(bytes.NewReader(file))
			require.NoError(t, err)
			_, err = readBackup(bytes.NewReader(file), g.clockMS, Level, 0)
			require.NoError(t, err, "as a backup")
			g.backups = append(g.backups, file)
		}
		entry = g.entry(levels[2*step/steps])
	}
}

func recordsOf(t *testing.T, s *Store) []byte {
	v, err := s.View(0)
	require.NoError(t, err)
	defer v.Close()
	return rawRecords(t, v)
}
