package store

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// fullPools returns a store that uses every snapshot field of pools.
func fullPools(t testing.TB) *Store {
	s := New()
	apply(t, s, levelEntry(levels.Pools))
	fine(t, s, 10, seedMarker(7), putPool("a", 1), putPool("b", 6))
	fine(t, s, 20, join("b", "one", "10.0.0.1:8080"), join("b", "two", "[fd00::1]:80"), join("b", "three", "h:3"))
	at(t, s, 1020, expire())
	fine(t, s, 1100, drainInstance("b", "two", 0), join("b", "four", "h:4"))
	b, _ := s.Pool("b")
	require.Positive(t, b.Releasing)
	// One pool is being balanced, and one will be.
	fine(t, s, 1200, putPool("c", 40), join("c", "one", "h:1"))
	fine(t, s, 1200, join("c", "two", "h:2"))
	at(t, s, 2200, expire())
	fine(t, s, 2300, join("b", "five", "h:5"))
	c, _ := s.Pool("c")
	b, _ = s.Pool("b")
	require.True(t, c.Releasing > 0 && b.BalanceMS > 0)
	return s
}

// TestGoldenSnapshotOfFormat4 is TestGoldenSnapshot for a state with pools.
func TestGoldenSnapshotOfFormat4(t *testing.T) {
	s := fullPools(t)
	records := golden(t, "records4.golden", rawRecords(t, view(t, s, 0)))
	file := golden(t, "snapshot4.golden", snapshotOf(t, s).Bytes())
	require.Equal(t, records, rawRecords(t, view(t, s, 0)))
	old := New()
	require.NoError(t, old.Restore(bytes.NewReader(file)))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, records, rawRecords(t, view(t, old, 0)))
	requireSound(t, old, false)
	require.EqualValues(t, 4, file[8])
}

// TestSnapshotWithInvalidPoolIsRejected: each row changes the records of a good file.
func TestSnapshotWithInvalidPoolIsRejected(t *testing.T) {
	raw := rawRecords(t, view(t, fullPools(t), 0))
	type records = []*trivetpb.SnapshotRecord
	at := func(r records, of func(*trivetpb.SnapshotRecord) bool) int { return slices.IndexFunc(r, of) }
	poolAt := func(r records, name string) int {
		return at(r, func(m *trivetpb.SnapshotRecord) bool { return string(m.GetPool().GetSettings().GetName()) == name })
	}
	pool := func(r records) *trivetpb.SnapshotPool { return r[poolAt(r, "b")].GetPool() }
	instance := func(r records, i int) *trivetpb.SnapshotInstance { return r[poolAt(r, "b")+1+i].GetInstance() }
	owned := func(r records) int { return slices.IndexFunc(pool(r).Owners, func(o uint64) bool { return o != 0 }) }
	leaseOf := func(r records, id uint64) *trivetpb.SnapshotLease {
		return r[at(r, func(m *trivetpb.SnapshotRecord) bool { return m.GetLease().GetId() == id })].GetLease()
	}
	for name, change := range map[string]func(r records) records{
		"a pool twice":                  func(r records) records { return slices.Insert(r, poolAt(r, "a"), r[poolAt(r, "a")]) },
		"pools in another order":        func(r records) records { i := poolAt(r, "a"); r[i], r[len(r)-2] = r[len(r)-2], r[i]; return r },
		"no settings":                   func(r records) records { pool(r).Settings = nil; return r },
		"wrong settings":                func(r records) records { pool(r).Settings.TtlMs = 1; return r },
		"a setting is missing":          func(r records) records { pool(r).Settings.SettleMs = nil; return r },
		"other settings":                func(r records) records { pool(r).Settings.Moves++; return r },
		"more partitions":               func(r records) records { pool(r).Settings.Partitions++; return r },
		"fewer tokens":                  func(r records) records { pool(r).Tokens = pool(r).Tokens[1:]; return r },
		"a pool without an id":          func(r records) records { pool(r).Id = 0; return r },
		"a pool's id is another's":      func(r records) records { pool(r).Id = r[poolAt(r, "a")].GetPool().Id; return r },
		"a late balance":                func(r records) records { pool(r).BalanceMs += 1e6; return r },
		"a token that was never drawn":  func(r records) records { pool(r).Tokens[owned(r)] = 1e6; return r },
		"a token that is another's":     func(r records) records { p, i := pool(r), owned(r); p.Tokens[i] = p.Tokens[i+1]; return r },
		"a token of nobody's partition": func(r records) records { pool(r).Owners[owned(r)] = 0; return r },
		"an owner who is nobody":        func(r records) records { pool(r).Owners[owned(r)] = 1; return r },
		"a late deadline":               func(r records) records { pool(r).Deadlines[owned(r)] = 1e9; return r },
		"a pool's new field":            func(r records) records { withUnknown(pool(r)); return r },
		"an instance's new field":       func(r records) records { withUnknown(instance(r, 0)); return r },
		"an instance of no pool": func(r records) records {
			i := poolAt(r, "b")
			return slices.Insert(slices.Delete(r, i+1, i+2), poolAt(r, "a"), r[i+1])
		},
		"an instance is missing":       func(r records) records { i := poolAt(r, "b"); return slices.Delete(r, i+4, i+5) },
		"an instance twice":            func(r records) records { i := poolAt(r, "b"); return slices.Insert(r, i+1, r[i+1]) },
		"an id twice":                  func(r records) records { instance(r, 1).Id = instance(r, 0).Id; return r },
		"an address twice":             func(r records) records { instance(r, 1).Address = instance(r, 0).Address; return r },
		"an address that is none":      func(r records) records { instance(r, 1).Address = []byte("x"); return r },
		"another weight":               func(r records) records { instance(r, 1).Weight++; return r },
		"another instance's lease":     func(r records) records { instance(r, 1).Lease = instance(r, 0).Lease; return r },
		"a lease that is not there":    func(r records) records { instance(r, 1).Lease = 1; return r },
		"a lease of another pool":      func(r records) records { leaseOf(r, instance(r, 1).Lease).Pool = []byte("c"); return r },
		"a lease of a pool and a lock": func(r records) records { leaseOf(r, instance(r, 1).Lease).Lock = []byte("l"); return r },
		"drains that nobody asked for": func(r records) records { instance(r, 0).Draining = true; return r },
	} {
		t.Run(name, func(t *testing.T) {
			r := change(decodeRecords(t, raw))
			if f := r[len(r)-1].GetFooter(); f != nil {
				f.Records = uint64(len(r) - 1)
			}
			file := fileOf(t, encodeRecords(t, r))
			s := New()
			require.ErrorIs(t, s.Restore(bytes.NewReader(file)), ErrSnapshotCorrupt)
			require.Equal(t, New().Stats(), s.Stats())
			_, err := VerifySnapshot(bytes.NewReader(file))
			require.ErrorIs(t, err, ErrSnapshotCorrupt)
		})
	}
}
