package store

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"unsafe"
	"weak"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
)

// The garbage collector cannot see Prev. The history must keep that version alive exactly while it is retained,
// also after a restart.
func TestHistoryKeepsPreviousVersionsAlive(t *testing.T) {
	s := New()
	do(t, s, putOp("text", "none"), putOp("rewritten", "0"), putOp("deleted", "0"), putOp("rewritten", "1"), deleteOp("deleted"), putOp("rewritten", "2"),
		putOp("deleted", "1"), putOp("long", strings.Repeat("x", 2*keyindex.MaxRecord)), putOp("long", "1"), deleteOp("long"))
	failed := do(t, s, failing(putOp("rewritten", "3"), deleteOp("deleted"), putOp("long", "3")))
	require.NotNil(t, failed.Problem)
	last := s.Revision()
	var file bytes.Buffer
	all := view(t, s, 0)
	require.NoError(t, all.WriteSnapshot(&file))
	all.Close()
	restored := New()
	require.NoError(t, restored.Restore(&file))
	for _, s := range []*Store{s, restored} {
		behind := olderVersions(s)
		require.Len(t, behind, 6)
		requireKept := func() {
			runtime.GC()
			for _, v := range behind {
				require.NotNil(t, v.Value())
			}
		}
		requireKept()
		old := view(t, s, 5)
		require.Equal(t, map[string]string{"text": "none", "rewritten": "1", "deleted": "0"}, contents(old))
		// Once no reader needs them, all old versions are freed.
		apply(t, s, settingsEntry(&trivetpb.Settings{HistoryRevisions: 1}))
		do(t, s, putOp("more", "1"), putOp("more", "2"))
		require.Greater(t, s.Stats().CompactRevision, last)
		requireKept()
		require.Equal(t, map[string]string{"text": "none", "rewritten": "1", "deleted": "0"}, contents(old))
		old.Close()
		do(t, s, putOp("more", "3"), txnOp(putOp("more", "4"), deleteOp("text")))
		forgotten := behind
		// A readable version need not be a retained change itself; it may be the predecessor of one.
		behind = olderVersions(s)
		require.Len(t, behind, 2)
		requireKept()
		for _, v := range forgotten {
			require.Nil(t, v.Value())
		}
		file.Reset()
		require.NoError(t, view(t, s, 0).WriteSnapshot(&file))
		restored := New()
		require.NoError(t, restored.Restore(&file))
		for _, s := range []*Store{s, restored} {
			behind = olderVersions(s)
			require.Len(t, behind, 2)
			requireKept()
			then := contents(view(t, s, s.Stats().CompactRevision))
			require.Equal(t, []string{"none", "3"}, []string{then["text"], then["more"]})
		}
	}
}

// olderVersions returns all versions that are not the newest of their key.
func olderVersions(s *Store) (behind []weak.Pointer[keyindex.Version]) {
	s.state.keys.tree.Scan(func(c *keyindex.Chain) bool {
		for v := c.Newest().Prev(); v != nil; v = v.Prev() {
			behind = append(behind, weak.Make(v))
		}
		return true
	})
	return behind
}

// Previous versions must survive until the history is built. The garbage collector runs in the middle of the
// restore, and the memory that it frees is overwritten.
func TestRestoreKeepsPreviousVersionsAlive(t *testing.T) {
	const size = 448
	s := New()
	random := rand.NewChaCha8([32]byte{})
	for range 5000 { // some megabytes, so that most are read before the end is reached
		value := make([]byte, size-keyindex.LinkedBytes)
		random.Read(value)
		do(t, s, putOp(fmt.Sprint("key-", random.Uint64()%10), string(value)))
	}
	var file bytes.Buffer
	require.NoError(t, view(t, s, 0).WriteSnapshot(&file))
	restored := New()
	require.NoError(t, restored.Restore(&collectAtEnd{rest: file.Bytes(), size: size}))
	for revision := s.Stats().CompactRevision; revision <= s.Revision(); revision += 100 {
		require.Equal(t, contents(view(t, s, revision)), contents(view(t, restored, revision)))
	}
}

// collectAtEnd is a file whose last bytes come one by one after a garbage collection.
type collectAtEnd struct {
	rest  []byte
	size  int              // the size of the objects that may be freed
	taken []unsafe.Pointer // allocations that overwrite the freed memory
}

func (r *collectAtEnd) Read(b []byte) (int, error) {
	switch n := len(r.rest); {
	case n == 0:
		return 0, io.EOF
	case n > 64:
		b = b[:min(len(b), n-64)]
	default:
		b = b[:min(len(b), 1)]
		runtime.GC()
		for range 1000 {
			taken := keyindex.NewUnscanned(r.size)
			copy(unsafe.Slice((*byte)(taken), r.size), bytes.Repeat([]byte{0xff}, r.size))
			r.taken = append(r.taken, taken)
		}
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
