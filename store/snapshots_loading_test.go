package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// memorySpool is a SpoolFile whose writes fail beyond its room, unless that is 0.
type memorySpool struct {
	data   []byte
	room   int
	closed bool
}

func (m *memorySpool) WriteAt(b []byte, at int64) (int, error) {
	if m.room != 0 && int(at)+len(b) > m.room {
		return 0, errors.New("no space left")
	}
	m.data = append(m.data[:at], b...)
	return len(b), nil
}

func (m *memorySpool) ReadAt(b []byte, at int64) (int, error) {
	return bytes.NewReader(m.data).ReadAt(b, at)
}

func (m *memorySpool) Close() error {
	m.data, m.closed = nil, true
	return nil
}

// allLarge makes every state and every staged file of s count as large.
func allLarge(s *Store) *Store {
	s.SetLoadOptions(LoadOptions{LargeBytes: 1, OpenSpool: func() (SpoolFile, error) { return new(memorySpool), nil }})
	return s
}

func install(s *Store, file []byte) error {
	return s.Install(bytes.NewReader(file), func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(file)), nil })
}

// applyOnly applies a command that must succeed, without the checks that read the whole state.
func applyOnly(t *testing.T, s *Store, c *trivetpb.Command) {
	results, err := s.Apply(s.Index()+1, &trivetpb.Entry{Commands: []*trivetpb.Command{c}})
	require.NoError(t, err)
	require.Nil(t, results[0].Problem)
}

// stage uploads a file in one entry per chunk, and returns the entry that commits it.
func stage(t *testing.T, s *Store, file []byte, chunkBytes int) *trivetpb.Entry {
	commands := uploadAll(1, file, chunkBytes)
	for _, c := range commands[:len(commands)-1] {
		applyOnly(t, s, proto.CloneOf(c)) // as from the log, the chunk does not alias the file
	}
	return &trivetpb.Entry{Commands: commands[len(commands)-1:]}
}

// replacements are the two ways to replace a state.
var replacements = map[string]func(t *testing.T, s *Store, file []byte){
	"install": func(t *testing.T, s *Store, file []byte) { require.NoError(t, install(s, file)) },
	"restore": func(t *testing.T, s *Store, file []byte) {
		require.Nil(t, apply(t, s, stage(t, s, file, 1000))[0].Problem)
	},
}

// heapProbe records the peak of the live heap while a file is read.
type heapProbe struct {
	*os.File
	peak *int64
	read int
}

func heapAfterGC() int64 {
	runtime.GC()
	runtime.GC() // for pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func (p *heapProbe) sample(n int, err error) (int, error) {
	if p.read += n; p.read >= 4<<20 || err != nil {
		*p.peak, p.read = max(*p.peak, heapAfterGC()), 0
	}
	return n, err
}

func (p *heapProbe) Read(b []byte) (int, error) { return p.sample(p.File.Read(b)) }

func (p *heapProbe) ReadAt(b []byte, at int64) (int, error) {
	n, err := p.File.ReadAt(b, at)
	if info, _ := p.Stat(); at+int64(n) == info.Size() {
		p.read = 4 << 20
	}
	return p.sample(n, err)
}

// slowReader is a response that holds a View until it is evicted.
type slowReader struct {
	view    *View
	evicted bool
}

func (r *slowReader) Evict() { r.evicted = true }

func TestReplacingALargeStateKeepsOnlyOneInMemory(t *testing.T) {
	longtest.Skip(t)
	noise := rand.NewChaCha8([32]byte{})
	for kind, fill := range map[string]func(*Store){
		"incompressible": func(s *Store) {
			value := make([]byte, 4000)
			for i := range 12_000 {
				_, _ = noise.Read(value)
				applyOnly(t, s, opCommand(putOp(documentKey(i), string(value))))
			}
		},
		"tiny with TTLs": func(s *Store) {
			for i := range 80_000 {
				applyOnly(t, s, opCommand(ttlPut(documentKey(i), "", 60_000)))
			}
		},
	} {
		for _, how := range []string{"install", "restore"} {
			t.Run(kind+"/"+how, func(t *testing.T) {
				base, peak, dir := heapAfterGC(), int64(0), t.TempDir()
				open := func(name string) *heapProbe {
					f, err := os.OpenFile(dir+"/"+name, os.O_RDWR|os.O_CREATE, 0o600)
					require.NoError(t, err)
					t.Cleanup(func() { f.Close() })
					return &heapProbe{File: f, peak: &peak}
				}
				s, slow := storeAt(t, Level), new(slowReader)
				s.SetMemoryLimit(1 << 40) // only the drop evicts
				s.SetLoadOptions(LoadOptions{
					LargeBytes: 1 << 10,
					OpenSpool:  func() (SpoolFile, error) { return open("spool"), nil },
					Dropped: func(openViews func() int) {
						require.Equal(t, 1, openViews())
						if slow.evicted {
							slow.view.Close()
							slow.view = nil
						}
					},
				})
				watcher, err := s.Watch(PrefixRange([]byte("d/000")), 0)
				require.NoError(t, err)
				defer watcher.Close()
				fill(s)
				slow.view, err = s.View(0)
				require.NoError(t, err)
				s.Evictable(slow.view, slow)
				require.NoError(t, slow.view.WriteSnapshot(open("snapshot")))
				one, keys := heapAfterGC()-base, s.Stats().Keys

				if how == "install" {
					require.NoError(t, s.Install(open("snapshot"), func() (io.ReadCloser, error) { return open("snapshot"), nil }))
				} else {
					file, err := os.ReadFile(dir + "/snapshot")
					require.NoError(t, err)
					size := uint64(len(file))
					stage(t, s, file, 1<<20)
					applyOnly(t, s, restoreCommit(1, size))
				}
				require.Equal(t, keys, s.Stats().Keys)
				require.Greater(t, peak-base, one/2, "the probe has run")
				t.Logf("the peak is %.2f states of %d MiB", float64(peak-base)/float64(one), one>>20)
				require.Less(t, peak-base, one*3/2)
			})
		}
	}
}

func TestReadersSeeNoEmptyStoreWhileASnapshotLoads(t *testing.T) {
	for name, replace := range replacements {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := storeAt(t, Level)
				do(t, s, putOp("k", "old"))
				token := fine(t, s, 0, acquire("lock", "", 60_000, 0)).GetLock().GetHolder().GetToken()
				from := restored(t, s)
				do(t, from, putOp("k", "new"))
				behind, err := s.Watch(nil, 1)
				require.NoError(t, err)
				defer behind.Close()
				old, got := view(t, s, 0), make(chan string, 1)
				s.SetLoadOptions(LoadOptions{LargeBytes: 1, Dropped: func(func() int) {
					require.True(t, s.Loading())
					require.Equal(t, s.Index(), s.Stats().Index)
					require.EqualValues(t, 1, s.Stats().Keys)
					require.EqualValues(t, Level, s.Level())
					_, viewErr := s.View(0)
					_, watchErr := s.Watch(nil, 0)
					_, nextErr := behind.Next()
					for _, err := range []error{viewErr, watchErr, nextErr} {
						require.Equal(t, trivetpb.Code_NOT_FRESH, problemOf(t, err).Code)
					}
					require.ErrorIs(t, old.WriteSnapshot(io.Discard), ErrDropped)
					ctx, cancel := context.WithCancel(t.Context())
					cancel()
					_, err := s.AwaitLock(ctx, "lock", token)
					require.ErrorIs(t, err, context.Canceled, "the lock is not reported as lost")
					go func() {
						item, _, _ := s.Get([]byte("k"))
						got <- string(item.Value)
					}()
					synctest.Wait()
				}})
				replace(t, s, snapshotOf(t, from).Bytes())
				require.False(t, s.Loading())
				require.Equal(t, "new", <-got)
			})
		})
	}
}

func TestSmallStateIsKeptWhileItsReplacementLoads(t *testing.T) {
	for _, replace := range replacements {
		s := storeAt(t, Level)
		s.SetLoadOptions(LoadOptions{LargeBytes: 1 << 20, Dropped: func(func() int) { t.Error("dropped") }})
		do(t, s, putOp("k", "v"))
		replace(t, s, snapshotOf(t, fullStore(t)).Bytes())
	}
}

func TestInvalidSnapshotKeepsOldState(t *testing.T) {
	good := snapshotOf(t, fullStore(t)).Bytes()
	altered := bytes.Clone(good)
	altered[len(altered)-1]++ // only the end of the file shows it
	for _, level := range []uint64{levels.Restore, Level} {
		for _, file := range [][]byte{altered, good[:len(good)/2]} {
			large, small := allLarge(storeAt(t, level)), storeAt(t, level)
			var results []*trivetpb.Result
			for _, s := range []*Store{large, small} {
				do(t, s, putOp("k", "v"))
				require.ErrorIs(t, install(s, file), ErrSnapshotCorrupt)
				require.False(t, s.Loading())
				results = append(results, apply(t, s, stage(t, s, file, 500))[0])
				require.Equal(t, map[string]string{"k": "v"}, contents(view(t, s, 0)))
			}
			require.Equal(t, trivetpb.Code_BAD_REQUEST, results[0].Problem.GetCode())
			requireResult(t, results[1], results[0], level)
			require.Equal(t, small.Stats(), large.Stats())
		}
	}
}

func TestStoreStaysLoadingIfASnapshotReadFailsAfterTheOldStateIsDropped(t *testing.T) {
	s, file := allLarge(fullStore(t)), snapshotOf(t, fullStore(t)).Bytes()
	err := s.Install(iotest.ErrReader(os.ErrClosed), func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(file)), nil })
	require.ErrorIs(t, err, os.ErrClosed)
	require.True(t, s.Loading())
}

// The other members accept the file, so this one must not conclude that it is corrupt.
func TestCorruptUploadSpoolFileFailsApplyWithErrStateLost(t *testing.T) {
	file := snapshotOf(t, fullStore(t)).Bytes()
	for _, step := range []string{"repeated chunk", "verification", "load"} {
		s, spool := storeAt(t, Level), new(memorySpool)
		corrupt := func(func() int) { spool.data[10]++ }
		s.SetLoadOptions(LoadOptions{LargeBytes: 1, OpenSpool: func() (SpoolFile, error) { return spool, nil }, Dropped: corrupt})
		do(t, s, putOp("k", "v"))
		entry := stage(t, s, file, 500)
		if step != "load" {
			corrupt(nil)
		}
		if step == "repeated chunk" {
			entry.Commands[0] = restoreChunk(1, 0, file[:500])
		}
		before := s.Stats()
		_, err := s.Apply(s.Index()+1, entry)
		require.ErrorIs(t, err, ErrStateLost, step)
		require.True(t, s.Loading())
		require.Equal(t, before, s.Stats())
	}
}

func TestUploadSpoolFileStaysOpenUntilItsUploadAndViewsEnd(t *testing.T) {
	file := snapshotOf(t, fullStore(t)).Bytes()
	for _, room := range []int{0, 250} { // what does not fit stays in memory
		s, plain, spool := storeAt(t, Level), storeAt(t, Level), &memorySpool{room: room}
		s.SetLoadOptions(LoadOptions{LargeBytes: 1, OpenSpool: func() (SpoolFile, error) { return spool, nil }})
		commit := stage(t, s, file, 100)
		stage(t, plain, file, 100)
		require.EqualValues(t, len(spool.data), s.SpooledBytes())
		require.NotZero(t, s.SpooledBytes())

		restarted := allLarge(New())
		require.NoError(t, restarted.Restore(snapshotOf(t, s)))
		require.EqualValues(t, len(file), restarted.SpooledBytes())

		v, err := s.View(0)
		require.NoError(t, err)
		require.Nil(t, apply(t, s, commit)[0].Problem)
		require.Zero(t, s.SpooledBytes())
		var got bytes.Buffer
		require.NoError(t, v.WriteSnapshot(&got))
		require.Equal(t, snapshotOf(t, plain).Bytes(), got.Bytes())
		v.Close()
		require.True(t, spool.closed)
	}
}

// requireVerifiedLoads fails unless verifying and loading a file have the same outcome, in the same words.
func requireVerifiedLoads(t testing.TB, file []byte) (loaded error) {
	_, verified := verifyState(bytes.NewReader(file), Level)
	_, loaded = readState(bytes.NewReader(file), Level, &LoadOptions{})
	require.Equal(t, fmt.Sprint(loaded), fmt.Sprint(verified), "as a state")
	for _, level := range []uint64{levels.Restore, Level} {
		_, err := readBackup(bytes.NewReader(file), 0, level, 0)
		require.Equal(t, fmt.Sprint(err), fmt.Sprint(verifyBackup(bytes.NewReader(file), level)), "as a backup at level %d", level)
	}
	return loaded
}

// fieldValues visits the scalar fields of a message and of those within it.
func fieldValues(m protoreflect.Message, visit func(protoreflect.Message, protoreflect.FieldDescriptor)) {
	for i := range m.Descriptor().Fields().Len() {
		switch f := m.Descriptor().Fields().Get(i); {
		case f.IsList() && f.Message() != nil:
			for j := range m.Get(f).List().Len() {
				fieldValues(m.Get(f).List().Get(j).Message(), visit)
			}
		case f.IsList():
		case f.Message() == nil:
			visit(m, f)
		case m.Has(f):
			fieldValues(m.Get(f).Message(), visit)
		}
	}
}

// The files have the checksum, record count and state hash of their altered content, so that the deeper checks decide.
func TestSnapshotVerificationAndLoadingAgree(t *testing.T) {
	longtest.Skip(t)
	stale, _ := taggedStore(t, 6, 2)
	stale.eagerWork = 0
	do(t, stale, deleteRangeOp(documentKey(0), documentKey(3)), ttlPut("ttl", "", 1000))
	require.NotZero(t, stale.state.indexes.stale.Len())
	sources := []*Store{fullStore(t), stale}
	for _, name := range []string{"snapshot6data", "snapshot7emptylease", "snapshot7sharedid", "snapshot7", "snapshot8"} {
		s := New()
		require.NoError(t, s.Restore(bytes.NewReader(stored(t, name+".golden"))))
		sources = append(sources, s)
	}
	type field struct {
		in protoreflect.Message
		protoreflect.FieldDescriptor
	}
	rightHash := regexp.MustCompile(`the state's hash is (\w+)`)
	r, accepted := rand.New(rand.NewPCG(1, 2)), 0
	for _, s := range sources {
		raw := rawRecords(t, view(t, s, 0))
		for range 300 {
			records := decodeRecords(t, raw)
			var fields []field
			for _, m := range records {
				fieldValues(m.ProtoReflect(), func(in protoreflect.Message, f protoreflect.FieldDescriptor) { fields = append(fields, field{in, f}) })
			}
			switch at, to := 1+r.IntN(len(records)-2), oneOf(r, fields...); r.IntN(8) {
			case 0:
				records = slices.Delete(records, at, at+1)
			case 1:
				records = slices.Insert(records, 1+r.IntN(len(records)-1), records[at])
			case 2:
				to.in.Clear(to.FieldDescriptor)
			default: // a value from elsewhere is likely to collide with something
				sameName := r.IntN(2) == 0
				from := oneOf(r, slices.DeleteFunc(fields, func(f field) bool { return f.Kind() != to.Kind() || sameName && f.Name() != to.Name() })...)
				to.in.Set(to.FieldDescriptor, from.in.Get(from.FieldDescriptor))
			}
			records[len(records)-1].GetFooter().Records = uint64(len(records) - 1)
			err := requireVerifiedLoads(t, fileOf(t, encodeRecords(t, records)))
			if hash := rightHash.FindStringSubmatch(fmt.Sprint(err)); hash != nil {
				records[0].GetHeader().StateHash, _ = strconv.ParseUint(hash[1], 16, 64)
				if requireVerifiedLoads(t, fileOf(t, encodeRecords(t, records))) == nil {
					accepted++
				}
			}
		}
	}
	require.Greater(t, accepted, 50, "altered states that were loaded")

	// Verification must reject this too.
	records := decodeRecords(t, rawRecords(t, view(t, stale, 0)))
	for _, m := range slices.Backward(records) {
		if d := m.GetStale(); d != nil {
			d.Key = []byte(documentKey(4))
			break
		}
	}
	require.ErrorContains(t, requireVerifiedLoads(t, fileOf(t, encodeRecords(t, records))), "is also a stale document")
}
