package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// compactedAtDelete returns a store whose compact revision has deleted keys of 1 KiB each.
func compactedAtDelete(t testing.TB, level uint64, keys int) *Store {
	s := New()
	apply(t, s, levelEntry(level))
	for i := range keys {
		fine(t, s, 0, opCommand(putOp(fmt.Sprintf("%01024d", i), "")))
	}
	fine(t, s, 0, opCommand(&trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: &trivetpb.KeyRange{Start: []byte("0")}}}}))
	fine(t, s, 0, &trivetpb.Command{Command: &trivetpb.Command_Compact{Compact: &trivetpb.Compact{Revision: s.Revision()}}})
	return s
}

func TestCompactDeletesReturnsAllDeletedKeysOrReportsThemUnknown(t *testing.T) {
	for _, c := range []struct {
		level         uint64
		deleted, kept int
	}{{Level, 16, 16}, {Level, 17, 0}, {levels.Etcd, 1, 0}} {
		original := compactedAtDelete(t, c.level, c.deleted)
		for _, s := range []*Store{original, restored(t, original)} {
			apply(t, s, levelEntry(Level))
			keys, known := view(t, s, 0).CompactDeletes()
			require.Len(t, keys, c.kept)
			require.Equal(t, c.kept > 0, known)
		}
	}
}
