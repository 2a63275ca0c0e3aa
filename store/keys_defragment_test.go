package store

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"unsafe"
	"weak"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

func always() bool { return true }

// thinnedStore returns a store of which only every twentieth key is left.
func thinnedStore(t *testing.T, keys, valueBytes int) *Store {
	s := New()
	apply(t, s, settingsEntry(&trivetpb.Settings{HistoryRevisions: 1, Level: Level}))
	for i := range keys {
		apply(t, s, entryOf(0, putOp(fmt.Sprint("k", i), fmt.Sprint(i%10)+strings.Repeat("v", valueBytes))))
	}
	for i := range keys {
		if i%20 != 0 {
			apply(t, s, entryOf(0, deleteOp(fmt.Sprint("k", i))))
		}
	}
	runtime.GC()
	return s
}

func TestDefragmentPacksValuesAndChangesNoState(t *testing.T) {
	for _, valueBytes := range []int{300, 800, 2000} {
		s := thinnedStore(t, 10_000, valueBytes)
		pages := func() int {
			used := map[uintptr]bool{}
			for i := 0; i < 10_000; i += 20 {
				item, _, _ := s.Get(fmt.Append(nil, "k", i))
				used[uintptr(unsafe.Pointer(&item.Value[0]))>>13] = true
			}
			return len(used)
		}
		before, stats, file := pages(), s.Stats(), snapshotOf(t, s).Bytes()
		require.Positive(t, s.Defragment(always))
		require.Less(t, pages(), before/2, "values of %d bytes", valueBytes)
		require.Equal(t, stats, s.Stats())
		require.Equal(t, file, snapshotOf(t, s).Bytes())
	}
}

// A View may have found an undone version, whose hidden pointer leads to the moved one.
func TestDefragmentKeepsOldVersionsAliveForOpenViews(t *testing.T) {
	s := thinnedStore(t, 1000, 300)
	old := weak.Make(s.state.keys.table.Find("k500").Newest())
	v, err := s.View(0)
	require.NoError(t, err)
	s.Defragment(always)
	runtime.GC()
	require.NotNil(t, old.Value())
	v.Close()
	runtime.GC()
	require.Nil(t, old.Value())
	runtime.KeepAlive(v)
}
