package store

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// Below levels.DetailUncounted, the length of a problem's text affects the state hash. So the texts of the first
// releases must stay in the source while upgrades from those levels are supported; new wording needs a later
// level. The golden file has the texts of all problems that can be cached, including every error about a
// restored file.
func TestProblemTextsOfLevel1AreStillInTheSource(t *testing.T) {
	texts := map[string]bool{}
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	parts, err := filepath.Glob("internal/*/*.go")
	require.NoError(t, err)
	for _, name := range append(files, parts...) {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		require.NoError(t, err)
		ast.Inspect(f, func(n ast.Node) bool {
			if text, ok := n.(*ast.BasicLit); ok && text.Kind == token.STRING {
				s, err := strconv.Unquote(text.Value)
				require.NoError(t, err)
				texts[s] = true
			}
			return true
		})
	}
	text, err := os.ReadFile("testdata/words1.golden")
	require.NoError(t, err)
	released := strings.Split(strings.TrimSpace(string(text)), "\n")
	require.Greater(t, len(released), 100)
	for _, quoted := range released {
		s, err := strconv.Unquote(quoted)
		require.NoError(t, err)
		require.True(t, texts[s], "%s is not said any more: members of level 1 count how long it is", quoted)
	}
}

// refuser returns a store of the given level with cached problems in a member's session, in a client's, and
// under an idempotency key.
func refuser(t *testing.T, level uint64) *Store {
	s := NewOfLevel(Level)
	apply(t, s, levelEntry(level))
	node := opened(t, s, 60_000, true)
	client := opened(t, s, 60_000, false)
	fine(t, s, 1, acquire("lock", "the holder", 60_000, 0))
	refused(t, s, 1, trivetpb.Code_LOCKED, in(acquire("lock", "me", 60_000, 0), node, 1, 0))
	for seq := range uint64(40) {
		refused(t, s, 1, trivetpb.Code_LEASE_NOT_FOUND, in(revoke(seq+1), client, seq+1, 0))
		fine(t, s, 1, in(opCommand(putOp("k", "v")), client, seq+100, 0))
	}
	refused(t, s, 1, trivetpb.Code_NOT_A_NUMBER, under(opCommand(addOp("k", 1)), "key", "A"))
	fine(t, s, 1, under(opCommand(putOp("k", "w")), "other", "A"))
	return s
}

// reworded returns the snapshot of a store as it would be if all its problems had other texts.
func reworded(t *testing.T, s *Store) []byte {
	all := decodeRecords(t, rawRecords(t, view(t, s, 0)))
	refusals := 0
	for _, r := range all {
		if p := r.GetAnswer().GetResult().GetProblem(); p != nil {
			p.Detail = strings.Repeat("other texts ", 20)
			refusals++
		}
	}
	require.Equal(t, 42, refusals)
	return fileOf(t, encodeRecords(t, all))
}

// The header of the file has the hash of the state with the original texts.
func TestProblemTextsAreNotInTheHash(t *testing.T) {
	s := refuser(t, levels.DetailUncounted)
	again := New()
	require.NoError(t, again.Restore(bytes.NewReader(reworded(t, s))))
	require.Equal(t, s.Stats(), again.Stats())

	require.ErrorIs(t, New().Restore(bytes.NewReader(reworded(t, refuser(t, 1)))), ErrSnapshotCorrupt, "they were")
}

// Sizes are the same on a member that reaches the new level with its log, and on one that was
// restored from a snapshot of the old level.
func TestCachedProblemTextsAreNoLongerChargedOnceTheLevelIsRaised(t *testing.T) {
	s := refuser(t, 1)
	open := view(t, s, 0)
	before, records := s.Stats(), rawRecords(t, open)
	again := restored(t, s)
	// Later commands of the same entry are counted at the new level.
	raise := levelEntry(levels.DetailUncounted)
	raise.Commands = append([]*trivetpb.Command{under(revoke(1), "before", "A")}, raise.Commands...)
	raise.Commands = append(raise.Commands, under(revoke(2), "behind", "A"))
	for _, s := range []*Store{s, again} {
		apply(t, s, raise)
		requireSound(t, s, true)
	}
	require.Equal(t, s.Stats(), again.Stats())
	require.Less(t, s.Stats().AnswerBytes, before.AnswerBytes)
	require.Equal(t, records, rawRecords(t, open), "a View is of before")
	restored(t, s)
	r := fine(t, s, 2, opCommand(putOp("k", "x")))
	require.False(t, r.Replayed)
	r = at(t, s, 2, under(opCommand(addOp("k", 1)), "key", "A"))
	require.True(t, r.Replayed)
	require.Equal(t, "the key's value is not the decimal text of a 64-bit integer", r.Problem.GetDetail())
}

// A backup from an earlier level has the old sizes; the restored state has the new ones.
func TestRestoreRecomputesCachedResultSizesAtTheCurrentLevel(t *testing.T) {
	file := snapshotOf(t, refuser(t, 1)).Bytes()
	s := NewOfLevel(Level)
	apply(t, s, levelEntry(levels.DetailUncounted))
	fine(t, s, 1, restoreChunk(5, 0, file))
	fine(t, s, 1, restoreCommit(5, uint64(len(file))))
	require.EqualValues(t, 2, s.Stats().Answers)
	restored(t, s)
	r := at(t, s, 2, under(opCommand(addOp("k", 1)), "key", "A"))
	require.Equal(t, trivetpb.Code_NOT_A_NUMBER, r.Problem.GetCode())
	require.True(t, r.Replayed)
}

// hashOfRefusals1 and 2 are the state hashes of refuser at these levels.
const hashOfRefusals1, hashOfRefusals2 uint64 = 0x44174702ec697f8e, 0xecb1fa3eb9fdec64

func TestGoldenStateHashWithCachedErrors(t *testing.T) {
	for level, want := range map[uint64]uint64{1: hashOfRefusals1, 2: hashOfRefusals2} {
		got := refuser(t, level).Stats().Hash
		require.Equal(t, want, got, "level %d: %#x", level, got)
	}
}

// All members reject a corrupt file and cache the same result, although the decompressor's errors depend on the
// CPU.
func TestCorruptBackupErrorIsDeterministic(t *testing.T) {
	src := New()
	for i := range 24 {
		do(t, src, putOp("key"+strconv.Itoa(i), strings.Repeat(strconv.Itoa(i), i%7+3)))
	}
	whole := snapshotOf(t, src).Bytes()
	var hash uint64 // the same for any corruption
	for at := snapshotPreludeBytes; at < len(whole); at += 7 {
		file := bytes.Clone(whole)
		file[at] ^= 0xe4
		s := NewOfLevel(Level)
		apply(t, s, levelEntry(levels.DetailUncounted))
		node := opened(t, s, 60_000, true)
		fine(t, s, 1, restoreChunk(5, 0, file))
		p := refused(t, s, 1, trivetpb.Code_BAD_REQUEST, in(restoreCommit(5, uint64(len(file))), node, 1, 0))
		require.Equal(t, "the file cannot be restored: it is corrupt; upload it again, or use another backup", p.Detail)
		if hash == 0 {
			hash = s.Stats().Hash
		}
		require.Equal(t, hash, s.Stats().Hash)
	}
}

// A long name is truncated in a problem's text, because the text is not charged.
func TestLongNameInProblemIsTruncated(t *testing.T) {
	s := NewOfLevel(Level)
	name := strings.Repeat("n", MaxLockNameBytes)
	require.Contains(t, refused(t, s, 0, trivetpb.Code_GUARD_FAILED, release(name, 1)).Detail, name)
	apply(t, s, levelEntry(levels.DetailUncounted))
	require.Equal(t, `nobody holds the lock "`+name[:maxNameInDetail]+`…"`, refused(t, s, 0, trivetpb.Code_GUARD_FAILED, release(name, 1)).Detail)
}
