package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

// lostDisk is a bolt file whose durable content is older than the page cache. It loses power after a number of
// writes, tearing the last one in half.
type lostDisk struct {
	memory, disk []byte
	writes       int
}

func (d *lostDisk) ReadAt(b []byte, at int64) (int, error) {
	return bytes.NewReader(d.memory).ReadAt(b, at)
}

func (d *lostDisk) WriteAt(b []byte, at int64) (int, error) {
	if d.writes--; d.writes < 0 {
		return len(b), nil
	}
	if need := at + int64(len(b)); need > int64(len(d.disk)) {
		d.disk = append(d.disk, make([]byte, need-int64(len(d.disk)))...)
	}
	if d.writes == 0 {
		b = b[:len(b)/2]
	}
	copy(d.disk[at:], b)
	return len(b), nil
}

func (d *lostDisk) Sync() error { return nil }

// After a failed sync, the disk has the old state and the page cache the new one. A power loss during the
// rewrite leaves one of them intact, and a complete rewrite leaves the new one.
func TestBoltRewriteSurvivesPowerLoss(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file.db")
	state := func() (values map[string]string) {
		require.NoError(t, CheckBolt(path))
		db, err := bbolt.Open(path, 0o600, nil)
		require.NoError(t, err)
		defer db.Close()
		values = map[string]string{}
		require.NoError(t, db.View(func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte("b")).ForEach(func(k, v []byte) error {
				values[string(k)] = string(v)
				return nil
			})
		}))
		return values
	}
	change := func(key, value string) []byte {
		db, err := bbolt.Open(path, 0o600, nil)
		require.NoError(t, err)
		require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte("b"))
			if err != nil {
				return err
			}
			return b.Put([]byte(key), []byte(value))
		}))
		require.NoError(t, db.Close())
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		return b
	}
	for i := range 40 {
		change(string(rune('a'+i)), string(bytes.Repeat([]byte{'x'}, 200*i)))
	}
	old := change("term", "7")
	before := state()
	memory := change("term", "8")
	after := state()
	require.NotEqual(t, before, after)
	whole := false
	for writes := 1; !whole; writes++ {
		d := &lostDisk{memory: memory, disk: bytes.Clone(old), writes: writes}
		require.NoError(t, rewritePages(d, int64(os.Getpagesize()), int64(len(memory))))
		whole = d.writes > 0
		require.NoError(t, os.WriteFile(path, d.disk, 0o600))
		got := state()
		if whole || got["term"] == "8" {
			require.Equal(t, after, got)
		} else {
			require.Equal(t, before, got)
		}
	}
}
