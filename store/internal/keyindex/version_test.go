package keyindex

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"
	"unsafe"
	"weak"

	"trivet/internal/trivetpb"

	"github.com/stretchr/testify/require"
)

func filled(v *Version, key string) *trivetpb.Item {
	m := &trivetpb.Item{}
	v.Fill(m, key)
	return m
}

// A version returns the fields that it was created with, in every layout.
func TestVersionRoundTrip(t *testing.T) {
	const mod = 1 << 40
	lengths := []int{0, 1, 63, 64, 65, 1000, 4 << 20}
	for at := LongestCopied - 1; at <= MaxRecord-versionBytes+1; at++ {
		lengths = append(lengths, at)
	}
	all := []Numbers{
		{mod, 1, 0, false}, {mod, 1, 0, true}, {mod, 1, 7, false}, {mod, 2, 0, false}, {2, 1, 0, false}, {2, 9, 0, false},
		{2, 9, math.MaxUint64, true}, {2, math.MaxUint64, 1, false},
	}
	before := NewTombstone(nil, 1, 0, Deleted)
	defer runtime.KeepAlive(before)
	for _, length := range lengths {
		value := bytes.Repeat([]byte{0xa5}, length)
		for i := range 2 * len(all) {
			n, prev := all[i/2], []*Version{nil, before}[i%2]
			v, name := NewVersion(prev, mod, math.MaxUint32, n, value), fmt.Sprint(length, n)
			v.KeepHash(math.MaxUint64) // its neighbours do not change
			require.Same(t, prev, v.Prev(), name)
			v.ClearPrev()
			require.Equal(t, &trivetpb.Item{Key: []byte("k"), Value: value, CreateRevision: n.Create, ModRevision: mod, Version: n.Number, Lease: n.Lease, Evictable: n.Evictable}, filled(v, "k"), name)
			require.Equal(t, length, v.ValueLen(), name)
			require.Equal(t, length, cap(v.Bytes()), name)
			require.True(t, v.Live() && !v.Expired(), name)
			require.EqualValues(t, math.MaxUint32, v.Sub, name)
			require.Nil(t, v.Prev(), name)
		}
	}
	for _, reason := range []Reason{Deleted, Expired, Evicted} {
		v := NewTombstone(nil, mod, 3, reason)
		require.False(t, v.Live())
		require.Equal(t, reason == Expired, v.Expired())
		require.Equal(t, reason == Evicted, v.Evicted())
		require.Equal(t, &trivetpb.Item{Key: []byte("k"), Value: []byte{}, ModRevision: mod}, filled(v, "k"))
	}
	require.False(t, (*Version)(nil).Live() || (*Version)(nil).Expired())
}

func TestChainCopiesKeysOfEveryLength(t *testing.T) {
	for length := range 4096 + 1 {
		key := bytes.Repeat([]byte{'k'}, length)
		c := NewChain(unsafe.String(unsafe.SliceData(key), len(key)))
		clear(key)
		require.Equal(t, strings.Repeat("k", length), c.Key())
		require.Nil(t, c.Newest())
	}
}

// TestRecordsAreZeroedAndGCScansAtMostTheirFirstWord: a record is at least as large as asked, in the next size class of the
// allocator. The garbage collector knows that its first word is a pointer and the others are not.
// In unscanned memory, that pointer keeps nothing alive.
func TestRecordsAreZeroedAndGCScansAtMostTheirFirstWord(t *testing.T) {
	var kept []unsafe.Pointer
	hidden := map[unsafe.Pointer]weak.Pointer[[4]int]{}
	for size := 1; size <= MaxRecord; size++ {
		for range 100 {
			r := newRecord(size)
			b := unsafe.Slice((*byte)(r), size)
			require.Equal(t, make([]byte, size), b, "%d", size)
			if size <= 8 {
				continue
			}
			n := new([4]int)
			n[0] = size
			*(*unsafe.Pointer)(r) = unsafe.Pointer(n)
			for i := 8; i < size; i++ {
				b[i] = 0xff
			}
			kept = append(kept, r)
		}
		r := NewUnscanned(size)
		require.Equal(t, make([]byte, size), unsafe.Slice((*byte)(r), size), "%d", size)
		if size >= 8 {
			n := &[4]int{size}
			*(*unsafe.Pointer)(r) = unsafe.Pointer(n)
			hidden[r] = weak.Make(n)
		}
	}
	runtime.GC()
	for _, r := range kept {
		require.Less(t, 8, (*(**[4]int)(r))[0])
	}
	for r, n := range hidden {
		require.Nil(t, n.Value())
		runtime.KeepAlive(r)
	}
}

// The previous version stays alive only while something else references it.
func TestGCDoesNotScanVersions(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		prev := NewVersion(nil, 6, 0, Numbers{Create: 6, Number: 1}, []byte("v"))
		v := NewVersion(prev, 7, 0, Numbers{Create: 6, Number: 2}, []byte("v"))
		if deleted {
			v = NewTombstone(prev, 7, 0, Deleted)
		}
		behind := weak.Make(prev)
		runtime.GC()
		require.Nil(t, behind.Value())
		v.ClearPrev()
		runtime.KeepAlive(v)
	}
}
