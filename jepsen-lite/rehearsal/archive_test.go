package rehearsal

import (
	"bytes"
	"debug/elf"
	byteorder "encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/store"
)

// The continuous backup of a live chain, and the mistakes that try to make a restore return the wrong state.

const archiveTarget = "archive"

var restoreToFile = from("restore.md", `trivet restore --from /mnt/backups --to "$before" -o state.snapshot`)

// A restoredFile is a snapshot from the archive, and the values that it holds.
type restoredFile struct {
	file   string
	values map[string]string
}

func (s *site) restartArchiver() {
	s.archiver.Kill()
	s.archiver = s.spawnBackup(s.binary, archiveTarget, "--metrics-file", "metrics")
}

// awaitCovered waits until the archiver claims to cover this moment. Like the shipped unit, it restarts one that exits.
func (s *site) awaitCovered() {
	now, metric := float64(time.Now().UnixMicro())/1e6, regexp.MustCompile(`(?m)^trivet_backup_covered_timestamp_seconds\S* (\S+)$`)
	s.await(func() error {
		if !s.archiver.Running() {
			s.restartArchiver()
		}
		metrics, _ := os.ReadFile(s.path("metrics")) // absent at first
		if found := metric.FindSubmatch(metrics); found != nil {
			if covered, err := strconv.ParseFloat(string(found[1]), 64); err == nil && covered > now {
				return nil
			}
		}
		return fmt.Errorf("the backup does not catch up:\n%s", s.archiver.LogTail())
	})
}

// restoreFile returns a new file, and the command's output. The file is absent after an error.
func (s *site) restoreFile(target, cluster string, options ...string) (file, output string, err error) {
	file = fmt.Sprint("restored", len(s.journal), ".snapshot")
	q := restoreToFile.with("/mnt/backups", target, `--to "$before"`, chooseHistory.with("NAME", cluster).text, "state.snapshot", file)
	output, err = s.try(q.plus(options...).plus("2>&1"), patience)
	return file, output, err
}

// holds returns an error unless a snapshot file has the given values.
func (s *site) holds(file string, values map[string]string) error {
	state := store.New()
	require.NoError(s.t, state.Restore(strings.NewReader(s.read(file))))
	for key, want := range values {
		if item, _, _ := state.Get([]byte(key)); string(item.Value) != want {
			return fmt.Errorf("%s has %q for %s, want %q", file, item.Value, key, want)
		}
	}
	return nil
}

// restoreLatest returns the error of the command. If there is none, the result must have the given values.
func (s *site) restoreLatest(values map[string]string) error {
	file, _, err := s.restoreFile(archiveTarget, s.cluster())
	if err == nil {
		require.NoError(s.t, s.holds(file, values))
		s.restored = append(s.restored, restoredFile{file, values})
	}
	return err
}

// archived returns the acknowledged values, once the archiver claims to have them.
func (s *site) archived() map[string]string {
	defer s.awaitCovered()
	return s.clients.acknowledged()
}

func (s *site) checkArchive() {
	require.NoError(s.t, s.restoreLatest(s.archived()), "the archiver reports healthy")
}

func (s *site) glob(pattern string) []string {
	paths, err := filepath.Glob(s.path(pattern))
	require.NoError(s.t, err)
	return paths
}

// harmObject corrupts or removes one object of the archive, except the last log segment, whose loss is undetectable.
func (s *site) harmObject(harm func(path string) error) {
	values, archives := s.archived(), archiveTarget+"/"+s.cluster()+"*"
	s.archiver.Kill()
	segments := s.glob(archives + "/log/*.zst")
	require.NotEmpty(s.t, segments)
	object := pick(s.rnd, append(s.glob(archives+"/full/*.snapshot"), segments[:len(segments)-1]...))
	s.note("harm %s", object)
	require.NoError(s.t, harm(object))
	restoreErr := s.restoreLatest(values)
	if _, err := s.try(verifyBackup.with("TARGET", archiveTarget).plus("--cluster", s.cluster()), patience); err == nil {
		require.NoError(s.t, restoreErr, "verify passed")
	}
}

func flipAByte(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	data[len(data)/2] ^= 0xff
	return os.WriteFile(path, data, 0o600)
}

// pruneAndFailOneOffs takes one-off backups of a cluster that compacts its log in between, so each gets an archive.
func (s *site) pruneAndFailOneOffs() {
	const target = "one-offs"
	s.setSnapshotBytes("1MiB", s.members...)
	var newest map[string]string
	var archives []string
	s.await(func() error {
		for range 3 {
			s.must(s.service.Put(s.t.Context(), "churn", make([]byte, 512<<10)))
		}
		s.awaitWrites(1)
		newest = s.clients.acknowledged()
		s.run(backUp.with("/mnt/backups", target))
		if archives = s.glob(target + "/*"); len(archives) != 3 {
			return fmt.Errorf("the cluster does not compact its log: the archives are %v", archives)
		}
		return nil
	})
	requireNewest := func(later map[string]string) {
		file, _, err := s.restoreFile(target, filepath.Base(archives[0]), "--yes")
		require.NoError(s.t, err)
		require.NoError(s.t, s.holds(file, newest))
		require.NoError(s.t, s.holds(file, later))
		s.run(verifyBackup.with("TARGET", target))
	}
	require.NoError(s.t, os.RemoveAll(archives[1]))
	requireNewest(nil)

	// Like a full disk, a dangling link rejects the snapshot, but not the empty objects before it.
	failed, later := archives[0]+".4-gap", map[string]string{s.laterKey(): ""}
	require.NoError(s.t, os.Mkdir(failed, 0o700))
	require.NoError(s.t, os.Symlink("missing/directory", failed+"/full"))
	_, err := s.try(backUp.with("/mnt/backups", target), patience)
	require.Error(s.t, err)
	require.DirExists(s.t, failed+"/anchors", "%v", err)
	require.NoError(s.t, os.Remove(failed+"/full"))
	requireNewest(later)
	s.setSnapshotBytes("auto", s.members...)
	s.delete(target)
}

// laterKey returns a key that the service wrote clearly after the call began.
func (s *site) laterKey() string {
	written := s.awaitWrites(4)
	return written[len(written)-1]
}

// leadWithWrongClock requires that times before and after the episode restore their state, or offer it as a choice.
func (s *site) leadWithWrongClock(offset time.Duration) {
	program, ok := s.withWrongClock(offset)
	if !ok {
		return
	}
	states := map[string]map[string]string{} // by time
	noteState := func() {
		values, now := s.clients.acknowledged(), time.Now().Format(time.RFC3339Nano)
		values[s.laterKey()], states[now] = "", values
		s.awaitCovered()
	}
	noteState()
	m := pick(s.rnd, s.except(s.leadingMember()))
	m.binary = program
	s.restart(m)
	s.retry(clusterTransfer.with("n3", m.id))
	s.awaitWrites(2)
	m.binary = s.binary
	s.restart(m)
	s.awaitCovered()
	noteState()
	for at, values := range states {
		file, output, err := s.restoreFile(archiveTarget, s.cluster(), "--to", at)
		found, output := err == nil && s.holds(file, values) == nil, fmt.Sprint(output, err)
		for _, choice := range regexp.MustCompile(`--archive \S+ --index \d+`).FindAllString(output, -1) {
			file, _, err := s.restoreFile(archiveTarget, s.cluster(), choice)
			found = found || err == nil && s.holds(file, values) == nil
		}
		require.True(s.t, found, "no restore has the state of %s: %s", at, output)
	}
}

// archiveWithWrongClock requires that an archiver whose clock is a year ahead lets no object expire.
func (s *site) archiveWithWrongClock() {
	program, ok := s.withWrongClock(365 * 24 * time.Hour)
	if !ok {
		return
	}
	s.run(backUp.with("/mnt/backups", archiveTarget)) // which would make the earlier objects expendable
	s.archiver.Kill()
	objects := slices.DeleteFunc(s.glob(archiveTarget+"/*/*/0*"), func(object string) bool {
		return filepath.Base(filepath.Dir(object)) == "idle" // each mark replaces the last
	})
	s.archiver = s.spawnBackup(program, archiveTarget, "--full-every", "1m")
	s.awaitOutput(s.archiver, "backing up")
	s.awaitWrites(80) // time for a snapshot, and the expiry that follows it
	s.restartArchiver()
	for _, object := range objects {
		require.FileExists(s.t, object)
	}
}

// withWrongClock returns a copy of the binary whose wall clock is off by offset, or false on unsupported platforms.
//
// Go ignores libfaketime, and an overlay for package time would rebuild everything. So this edits the constant with which
// time.Now converts Unix time to seconds since 1885.
func (s *site) withWrongClock(offset time.Duration) (program string, ok bool) {
	if runtime.GOARCH != "amd64" {
		s.t.Log("LEFT OUT: wrong clocks need amd64")
		return "", false
	}
	image, err := os.ReadFile(s.binary)
	require.NoError(s.t, err)
	file, err := elf.NewFile(bytes.NewReader(image))
	require.NoError(s.t, err)
	symbols, err := file.Symbols()
	require.NoError(s.t, err, "build without -ldflags=-s")
	now, text := symbols[slices.IndexFunc(symbols, func(s elf.Symbol) bool { return s.Name == "time.Now" })], file.Section(".text")
	code := image[now.Value-text.Addr+text.Offset:][:now.Size]
	epoch := -time.Date(1885, 1, 1, 0, 0, 0, 0, time.UTC).Unix()
	constant := byteorder.LittleEndian.AppendUint32(nil, uint32(epoch))
	require.Equal(s.t, 1, bytes.Count(code, constant), "time.Now has changed")
	byteorder.LittleEndian.PutUint32(code[bytes.Index(code, constant):], uint32(epoch+int64(offset/time.Second)))
	program = filepath.Join(s.t.TempDir(), "trivet")
	require.NoError(s.t, os.WriteFile(program, image, 0o700))
	return program, true
}
