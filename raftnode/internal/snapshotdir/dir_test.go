package snapshotdir

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

var (
	quiet   = slog.New(slog.DiscardHandler)
	members = raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "a:1"}, {Suffrage: raft.Nonvoter, ID: "n2", Address: "b:2#f"}}}
)

func open(t *testing.T, path string) *Dir {
	t.Helper()
	d, err := Open(path, quiet)
	require.NoError(t, err)
	t.Cleanup(d.Close)
	return d
}

// openBoth opens a new directory with this package and with raft's store.
func openBoth(t *testing.T) (*Dir, raft.SnapshotStore) {
	base := t.TempDir()
	rafts, err := raft.NewFileSnapshotStore(base, Retained, io.Discard)
	require.NoError(t, err)
	return open(t, filepath.Join(base, "snapshots")), rafts
}

func begin(t *testing.T, s raft.SnapshotStore, index uint64) raft.SnapshotSink {
	t.Helper()
	_, transport := raft.NewInmemTransport("")
	sink, err := s.Create(raft.SnapshotVersionMax, index, 3, members, 1, transport)
	require.NoError(t, err)
	return sink
}

func finish(t *testing.T, sink raft.SnapshotSink, state []byte) (id string) {
	t.Helper()
	for part := range slices.Chunk(state, 70_001) {
		n, err := sink.Write(part)
		require.NoError(t, err)
		require.Len(t, part, n)
	}
	require.NoError(t, sink.Close())
	return sink.ID()
}

func take(t *testing.T, s raft.SnapshotStore, index uint64, state []byte) (id string) {
	t.Helper()
	return finish(t, begin(t, s, index), state)
}

// newest reads what a start would.
func newest(s raft.SnapshotStore) (*raft.SnapshotMeta, []byte, error) {
	metas, err := s.List()
	if err != nil {
		return nil, nil, err
	}
	m, r, err := s.Open(metas[0].ID)
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	m.Peers = nil
	state, err := io.ReadAll(r)
	return m, state, err
}

func requireNewest(t *testing.T, s raft.SnapshotStore, id string, state []byte) {
	t.Helper()
	m, got, err := newest(s)
	require.NoError(t, err)
	n, _ := parseName(id)
	require.Equal(t, &raft.SnapshotMeta{Version: 1, ID: id, Index: n.index, Term: 3, Configuration: members, ConfigurationIndex: 1, Size: int64(len(state))}, m)
	require.True(t, bytes.Equal(state, got), "the state differs")
}

func dirNames(t *testing.T, d *Dir) (names []string) {
	entries, err := os.ReadDir(d.path)
	require.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func TestSnapshotsAreCompatibleWithRaftsFileStore(t *testing.T) {
	d, rafts := openBoth(t)
	index := uint64(0)
	for _, size := range []int{0, 1, stepBytes - 1, stepBytes, 2*stepBytes + 1} {
		for way, begun := range map[string]func() raft.SnapshotSink{
			"raft's": func() raft.SnapshotSink { return begin(t, rafts, index) },
			"ours":   func() raft.SnapshotSink { return begin(t, d, index) },
		} {
			t.Log(way, size)
			index++
			state := noise(size)
			id := finish(t, begun(), state)
			requireNewest(t, d, id, state)
			requireNewest(t, rafts, id, state)
		}
	}
	require.Len(t, dirNames(t, d), Retained)
}

// The file is from the first build that wrote a checksum, plus a field that a later one might add.
func TestMetaChecksumIsGolden(t *testing.T) {
	d := open(t, t.TempDir())
	require.NoError(t, os.CopyFS(d.path, os.DirFS("testdata")))
	requireNewest(t, d, "3-7-946684800000", []byte("state\n"))
}

// A flipped bit either causes an error that names the snapshot, or changes nothing. In a file from raft's
// store, it may change the configuration.
func TestEveryBitFlipInMetaIsDetectedOrHarmless(t *testing.T) {
	for _, checksum := range []bool{true, false} {
		d, writer := openBoth(t)
		if checksum {
			writer = d
		}
		take(t, writer, 50, []byte("older"))
		id := take(t, writer, 70, []byte("newer"))
		want, _, err := newest(d)
		require.NoError(t, err)
		file, err := os.OpenFile(filepath.Join(d.pathOf(id), metaName), os.O_RDWR, 0)
		require.NoError(t, err)
		defer file.Close()
		sound, err := io.ReadAll(file)
		require.NoError(t, err)
		for bit := range 8 * len(sound) {
			flipped := bytes.Clone(sound)
			flipped[bit/8] ^= 1 << (bit % 8)
			_, err := file.WriteAt(flipped, 0)
			require.NoError(t, err)
			got, _, err := newest(d)
			if err != nil {
				require.ErrorContains(t, err, d.pathOf(id))
				continue
			}
			if !checksum {
				got.Configuration, got.ConfigurationIndex = members, 1
			}
			require.Equal(t, want, got, "%s", flipped)
		}
	}
}

func TestMetaFileWithAByteOrderMarkAndExtraWhitespaceIsAccepted(t *testing.T) {
	d := open(t, t.TempDir())
	id := take(t, d, 1, nil)
	path := filepath.Join(d.pathOf(id), metaName)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, append([]byte("\ufeff"), bytes.ReplaceAll(b, []byte(","), []byte(",\r\n  "))...), 0o600))
	requireNewest(t, d, id, nil)
}

func TestCorruptStateFileErrorNamesTheSnapshot(t *testing.T) {
	d := open(t, t.TempDir())
	path := filepath.Join(d.pathOf(take(t, d, 1, []byte("state"))), stateName)
	for content, want := range map[string]string{"stale": "does not match its checksum", "stat": "has 4 bytes", "states": "has 6 bytes"} {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		_, _, err := newest(d)
		require.ErrorContains(t, err, filepath.Dir(path)+": its state.bin "+want)
		require.ErrorContains(t, err, "replace this member")
	}
	require.NoError(t, os.Remove(path))
	_, err := Open(d.path, quiet)
	require.ErrorContains(t, err, "a file is missing")
	require.Empty(t, d.readers)
}

func TestCorruptMetaOfAnOlderSnapshotIsHarmless(t *testing.T) {
	for old, corruption := range map[string]string{`"ID"`: `"IE"`, `"ID":"3`: `"ID":"7`, `"Term":3`: `"Term":7`, `{`: `[`} {
		d, rafts := openBoth(t)
		path := filepath.Join(d.pathOf(take(t, rafts, 1, nil)), metaName)
		second := take(t, rafts, 2, nil)
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Contains(t, string(b), old)
		require.NoError(t, os.WriteFile(path, bytes.Replace(b, []byte(old), []byte(corruption), 1), 0o600))
		d = open(t, d.path)
		requireNewest(t, d, second, nil)
		require.Equal(t, []string{second, take(t, d, 3, nil)}, dirNames(t, d), corruption)
	}
}

func TestOpenIgnoresACopiedSnapshotButRejectsARenamedOne(t *testing.T) {
	d := open(t, t.TempDir())
	first := take(t, d, 5, nil)
	require.NoError(t, os.CopyFS(d.pathOf(first+".bak"), os.DirFS(d.pathOf(first))))
	d = open(t, d.path)
	second, third := take(t, d, 7, nil), take(t, d, 7, nil) // as two recoveries leave them
	require.Equal(t, []string{first + ".bak", second, third}, dirNames(t, d))
	for _, wrong := range []string{third + ".bak", "3-1-1", "3-9-1"} {
		require.NoError(t, os.Rename(d.pathOf(third), d.pathOf(wrong)))
		_, err := Open(d.path, quiet)
		require.ErrorContains(t, err, d.pathOf(wrong))
		require.ErrorContains(t, err, "move it elsewhere")
		require.NoError(t, os.Rename(d.pathOf(wrong), d.pathOf(third)))
	}
}

func TestLaterSnapshotWinsAtTheSameIndex(t *testing.T) {
	path := t.TempDir()
	for i, clock := range []time.Duration{time.Hour, 0, 0} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(clock)
			d := open(t, path)
			first, second := begin(t, d, 7), begin(t, d, 7)
			finish(t, first, nil)
			state := fmt.Append(nil, i)
			requireNewest(t, d, finish(t, second, state), state)
		})
	}
}

func TestFailedOrCanceledSnapshotLeavesNoDirectory(t *testing.T) {
	d := open(t, t.TempDir())
	kept := begin(t, d, 1)
	finish(t, kept, nil)
	require.NoError(t, kept.Cancel())
	require.NoError(t, kept.Close())

	cancelled := begin(t, d, 2)
	require.NoError(t, cancelled.Cancel())
	require.ErrorIs(t, cancelled.Close(), errCancelled)

	for _, size := range []int{1, stepBytes} {
		broken := begin(t, d, 3).(*Sink)
		broken.state.file.Close()
		_, err := broken.Write(make([]byte, size))
		require.Equal(t, size == stepBytes, err != nil)
		require.ErrorIs(t, broken.Close(), os.ErrClosed)
		require.ErrorIs(t, broken.Close(), os.ErrClosed)
	}
	require.Equal(t, []string{kept.ID()}, dirNames(t, d))
}

func TestFailedSnapshotFreesItsSpaceAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, t.TempDir())
		for _, failure := range []error{nil, io.ErrShortWrite} {
			sink := begin(t, d, 1).(*Sink)
			_, err := sink.Write(make([]byte, 9<<20))
			require.NoError(t, err)
			sink.err = failure
			require.NoError(t, sink.Cancel())
			require.Equal(t, failure == nil, d.Freeing())
			time.Sleep(time.Second) // virtual
		}
	})
}

func TestRemovedSnapshotIsTruncatedOnlyIfItHasNoReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, t.TempDir())
		state := make([]byte, 9<<20)
		_, reader, err := d.Open(take(t, d, 1, state))
		require.NoError(t, err)
		unread, err := os.Open(filepath.Join(d.pathOf(take(t, d, 2, state)), stateName))
		require.NoError(t, err)
		defer unread.Close()
		kept := []string{take(t, d, 3, state), take(t, d, 4, state)}
		time.Sleep(time.Second) // virtual

		require.Equal(t, kept, dirNames(t, d))
		for _, id := range kept {
			_, err := checkedMeta(d.pathOf(id))
			require.NoError(t, err)
		}
		n, err := io.Copy(io.Discard, reader)
		require.NoError(t, err)
		require.EqualValues(t, len(state), n)
		require.NoError(t, reader.Close())
		require.Empty(t, d.readers)
		n, err = io.Copy(io.Discard, unread)
		require.NoError(t, err)
		require.Less(t, int(n), len(state))
	})
}

func TestNonUTF8AddressIsNotCorruption(t *testing.T) {
	d := open(t, t.TempDir())
	sink, err := d.Create(1, 1, 1, raft.Configuration{Servers: []raft.Server{{ID: "n\xff", Address: "\xa0\xe2\x82a:1"}}}, 1, nil)
	require.NoError(t, err)
	require.NoError(t, sink.Close())
	_, _, err = newest(d)
	require.NoError(t, err)
}

func TestSnapshotIsSyncedBeforeItsRename(t *testing.T) {
	defer func(file func(*os.File) error, dirPath func(string) error) { syncFile, syncDir = file, dirPath }(syncFile, syncDir)
	d := open(t, t.TempDir())
	sink := begin(t, d, 1)
	var synced []string
	syncDir = func(path string) error {
		synced = append(synced, fmt.Sprint(filepath.Base(path), " ", slices.Contains(dirNames(t, d), sink.ID())))
		return nil
	}
	syncFile = func(f *os.File) error { return syncDir(f.Name()) }
	want := []string{"state.bin false", "state.bin false", "meta.json false", sink.ID() + ".tmp false", filepath.Base(d.path) + " true"}
	finish(t, sink, noise(stepBytes+1))
	require.Equal(t, want, synced)
}

func TestOpenKeepsUnrelatedTemporaryFiles(t *testing.T) {
	foreign := filepath.Join(t.TempDir(), "copy.tmp")
	require.NoError(t, os.WriteFile(foreign, nil, 0o600))
	d, err := Open(filepath.Dir(foreign), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	d.Close()
	require.FileExists(t, foreign)
}

func TestRemovingASnapshotKeepsUnrelatedFilesInItsDirectory(t *testing.T) {
	d := open(t, t.TempDir())
	dirs := []string{d.pathOf(take(t, d, 1, nil)), d.pathOf("3-1-1" + unfinished)}
	for _, dir := range dirs {
		require.NoError(t, os.MkdirAll(dir, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, stateName), nil, 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "state.bin.gz"), nil, 0o600))
	}
	take(t, d, 2, nil)
	id := take(t, d, 3, nil)
	require.NoError(t, d.RemovePrevious())
	d.Close()
	requireNewest(t, open(t, d.path), id, nil)
	for _, dir := range dirs {
		require.FileExists(t, filepath.Join(dir, "state.bin.gz"))
		require.NoFileExists(t, filepath.Join(dir, stateName))
	}
}

func TestOnlyReadersOfRemovedSnapshotsAreEvicted(t *testing.T) {
	d := open(t, t.TempDir())
	_, previous, err := d.Open(take(t, d, 1, []byte("a")))
	require.NoError(t, err)
	defer previous.Close()
	_, latest, err := d.Open(take(t, d, 2, []byte("b")))
	require.NoError(t, err)
	defer latest.Close()
	require.NoError(t, d.RemovePrevious())
	d.EvictReaders()
	_, err = io.ReadAll(previous)
	require.ErrorIs(t, err, os.ErrClosed, "an early EOF would leave the follower waiting")
	state, err := io.ReadAll(latest)
	require.NoError(t, err)
	require.Equal(t, "b", string(state))
}
