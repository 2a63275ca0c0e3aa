//go:build ignore

package store

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

var (
	tapesDir  = flag.String("tapes", "", "the directory of the tapes to replay")
	traceFile = flag.String("trace", "", "the file that receives the trace")
)

// tapePlayer writes a line to its trace for each event of a tape, and for each snapshot that it takes.
type tapePlayer struct {
	t                  *testing.T
	trace              bytes.Buffer
	results, snapshots int
	entriesAt          map[uint64]int
}

func TestReplayTapes(t *testing.T) {
	names, err := filepath.Glob(filepath.Join(*tapesDir, "*"))
	require.NoError(t, err)
	require.NotEmpty(t, names)
	r, seen := &tapePlayer{t: t, entriesAt: map[uint64]int{}}, map[[sha256.Size]byte]bool{}
	for _, name := range names {
		tape, err := os.ReadFile(name)
		require.NoError(t, err)
		if sum := sha256.Sum256(tape); !seen[sum] {
			seen[sum] = true
			r.play(filepath.Base(name), tape)
		}
	}
	require.NoError(t, os.WriteFile(*traceFile, r.trace.Bytes(), 0o644))
	fmt.Printf("%d tapes, %d results, %d snapshots; entries by level: %v\n", len(seen), r.results, r.snapshots, r.entriesAt)
}

func (r *tapePlayer) play(name string, tape []byte) {
	var s *Store
	n := 0
	for line := range bytes.Lines(tape) {
		var event struct {
			Level, EagerWork, Index uint64
			Entry, Snapshot         []byte
			Partial                 bool
			Detach                  *Lineage
		}
		if !bytes.HasSuffix(line, []byte("\n")) {
			break // the member was killed
		}
		require.NoError(r.t, json.Unmarshal(line, &event))
		if s == nil {
			s = NewOfLevel(event.Level)
		}
		s.eagerWork = event.EagerWork
		var results []*trivetpb.Result
		var err error
		switch entry := new(trivetpb.Entry); {
		case event.Detach != nil:
			s.Detach(*event.Detach)
		case event.Index == 0:
			err = s.Restore(bytes.NewReader(event.Snapshot))
			r.verify(name, s, event.Snapshot)
		case entry.UnmarshalVT(event.Entry) == nil:
			results, err = s.apply(event.Index, entry, event.Partial)
			r.entriesAt[s.Level()]++
		}
		sum := xxhash.New()
		for _, result := range results {
			encoded, err := result.MarshalVT()
			require.NoError(r.t, err)
			fmt.Fprintln(sum, encoded)
		}
		r.results += len(results)
		next, _ := s.NextDeadline()
		fmt.Fprintf(&r.trace, "%s:%d %v results %x work %d next %d heap %d %v\n", name, n, err, sum.Sum64(), s.Work(), next, s.HeapBytes(), s.Stats())
		if n++; n%25 == 0 && s.Stats().Keys < 1000 {
			r.snapshot(name, s)
		}
	}
	if s != nil {
		r.snapshot(name, s)
	}
}

// snapshot traces the bytes of a snapshot, and what the store's listings return.
func (r *tapePlayer) snapshot(name string, s *Store) {
	v, err := s.View(0)
	require.NoError(r.t, err)
	defer v.Close()
	var file bytes.Buffer
	require.NoError(r.t, v.WriteSnapshot(&file))
	r.snapshots++
	leases, _ := s.Leases(0, 1000)
	locks, _ := s.Locks("", "", 1000)
	sessions, _ := s.Sessions(0, 1000)
	queues, _ := s.Queues("", 1000)
	listings := []any{leases, locks, sessions, queues, s.Pools(), s.HeavyUsers(), v.Indexes(), v.PrefixQuotas(), v.ChildQuotas()}
	for _, pool := range s.Pools() {
		instances, _ := s.PoolInstances(pool.Name)
		owners, _ := s.PoolOwnerships(pool.Name)
		listings = append(listings, instances, owners)
	}
	text, err := json.Marshal(listings)
	require.NoError(r.t, err)
	fmt.Fprintf(&r.trace, "%s snapshot %x listings %x\n", name, sha256.Sum256(file.Bytes()), xxhash.Sum64(text))
}

// verify traces what a reader that keeps no keys says about a file, which may be corrupt.
func (r *tapePlayer) verify(name string, s *Store, file []byte) {
	info, err := s.CheckBackup(bytes.NewReader(file), 0)
	if err != nil {
		info = new(SnapshotInfo)
	}
	fmt.Fprintln(&r.trace, name, "backup", err, info.Keys, info.Bytes, info.Leases, info.Answers, info.HeapBytes)
}
