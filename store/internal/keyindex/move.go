package keyindex

import (
	"bytes"
	"unsafe"
)

// The allocator keeps objects of up to largestShared bytes in spans of whole pages, each of which holds one
// size class. For objects up to largestInPage, a span is about one page. For larger ones, it has up to about
// spanPages pages.
const (
	pageBytes     = 8 << 10
	largestInPage = 1 << 10
	largestShared = 32 << 10
	spanPages     = 8
)

// Census counts the bytes of versions in each page of the heap. It is only a heuristic for choosing versions to
// Copy, so a change in Go's allocator can make that choice worse but cannot affect correctness.
type Census map[uintptr]uint32

// Add counts a live version.
func (c Census) Add(v *Version) {
	page, size := v.place()
	c[page] += uint32(size)
}

// Sparse reports whether a live version keeps a span in use that is less than half full.
func (c Census) Sparse(v *Version) bool {
	page, size := v.place()
	if size <= largestInPage {
		return c[page] < pageBytes/2
	}
	var used uint32
	for i := range uintptr(spanPages) {
		used += c[page-spanPages/2+i]
	}
	return size <= largestShared && used < spanPages*pageBytes/2
}

// place returns the page and size of the allocation that holds the value.
func (v *Version) place() (page uintptr, size int) {
	if v.Flags&IsOutOfLine != 0 {
		return uintptr(unsafe.Pointer(v.outOfLine().value)) / pageBytes, v.ValueLen()
	}
	return uintptr(unsafe.Pointer(v)) / pageBytes, v.valueOffset() + v.ValueLen()
}

// Copy returns an equal version in new memory. v must be live and have no Prev.
func (v *Version) Copy() *Version {
	value := v.Bytes()
	if v.Flags&IsOutOfLine != 0 {
		value = bytes.Clone(value)
	}
	moved := NewVersion(nil, v.Mod, v.Sub, Numbers{v.Create(), v.Number(), v.Lease(), v.Evictable()}, value)
	moved.KeepHash(v.KeptHash())
	return moved
}
