// Package duplicates finds repeated keys in bounded memory, with an external merge sort.
package duplicates

import (
	"bufio"
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"os"
	"slices"

	"trivet/internal/atomicfile"
)

// Entry is one occurrence of a key.
type Entry struct {
	Key []byte
	// Row identifies the row. It is not negative, and grows with the position in the input. Several rows can share a Line.
	Row, Line int64
	// Sum is a hash of the row, by which the caller can recognize an exact repetition.
	Sum int64
}

func compare(a, b Entry) int { return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(a.Row, b.Row)) }

const (
	// defaultMemoryBytes is the size of the entries sorted in memory at a time, and of all merge buffers together.
	defaultMemoryBytes = 8 << 20
	// entryBytes is the memory that an entry uses in addition to its key.
	entryBytes = 56
)

// Finder collects keys and reports those that repeat. The zero value is ready to use; call Close when done.
// Temporary files are created only for large inputs or for Mark. A Finder is not safe for concurrent use.
type Finder struct {
	memoryBytes int // 0 means defaultMemoryBytes

	pending      []Entry
	pendingBytes int
	// runs holds sorted runs of entries, back to back. Each ends at an offset in runEnds.
	runs    *os.File
	runEnds []int64
	// marks is a sparse file with a nonzero byte for each marked row.
	marks *os.File
}

// Add records an occurrence. It retains e.Key.
func (f *Finder) Add(e Entry) error {
	f.pending = append(f.pending, e)
	if f.pendingBytes += cap(e.Key) + entryBytes; f.pendingBytes < cmp.Or(f.memoryBytes, defaultMemoryBytes) {
		return nil
	}
	return f.spill()
}

func (f *Finder) spill() (err error) {
	if f.runs == nil {
		if f.runs, err = atomicfile.CreateUnlinked("", "trivet-load-"); err != nil {
			return err
		}
	}
	slices.SortFunc(f.pending, compare)
	out := bufio.NewWriterSize(f.runs, 64<<10)
	for _, e := range f.pending {
		b := binary.AppendVarint(out.AvailableBuffer(), e.Row)
		b = binary.AppendVarint(b, e.Line)
		b = binary.AppendVarint(b, e.Sum)
		b = binary.AppendVarint(b, int64(len(e.Key)))
		_, _ = out.Write(append(b, e.Key...)) // Flush returns the error
	}
	if err := out.Flush(); err != nil {
		return err
	}
	end, err := f.runs.Seek(0, io.SeekCurrent)
	f.pending, f.pendingBytes, f.runEnds = f.pending[:0], 0, append(f.runEnds, end)
	return err
}

// Each calls visit, in key order, for every occurrence of a key but the first. It stops at the first error.
func (f *Finder) Each(visit func(first, repeat Entry) error) error {
	var first Entry
	begun := false
	return f.sorted(func(e Entry) error {
		if begun && bytes.Equal(e.Key, first.Key) {
			return visit(first, e)
		}
		first, begun = e, true
		return nil
	})
}

// Distinct yields one occurrence of each key, in key order: the last one if last is set, and otherwise the first.
func (f *Finder) Distinct(last bool) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		var chosen Entry
		begun, stopped := false, errors.New("stopped")
		err := f.sorted(func(e Entry) error {
			repeat := begun && bytes.Equal(e.Key, chosen.Key)
			if begun && !repeat && !yield(chosen, nil) {
				return stopped
			}
			if !repeat || last {
				chosen, begun = e, true
			}
			return nil
		})
		if err != stopped && (begun || err != nil) {
			yield(chosen, err)
		}
	}
}

func (f *Finder) sorted(visit func(Entry) error) error {
	if f.runs == nil {
		slices.SortFunc(f.pending, compare)
		for _, e := range f.pending {
			if err := visit(e); err != nil {
				return err
			}
		}
		return nil
	}
	if err := f.spill(); err != nil {
		return err
	}
	f.pending = nil
	var runs runHeap
	var start int64
	for _, end := range f.runEnds {
		r := &run{in: bufio.NewReaderSize(io.NewSectionReader(f.runs, start, end-start), defaultMemoryBytes/len(f.runEnds))}
		if err := r.next(); err == nil {
			heap.Push(&runs, r)
		} else if err != io.EOF {
			return err
		}
		start = end
	}
	for len(runs) > 0 {
		if err := visit(runs[0].head); err != nil {
			return err
		}
		switch err := runs[0].next(); err {
		case nil:
			heap.Fix(&runs, 0)
		case io.EOF:
			heap.Pop(&runs)
		default:
			return err
		}
	}
	return nil
}

// Mark remembers a row for Marked.
func (f *Finder) Mark(row int64) (err error) {
	if f.marks == nil {
		if f.marks, err = atomicfile.CreateUnlinked("", "trivet-load-"); err != nil {
			return err
		}
	}
	_, err = f.marks.WriteAt([]byte{1}, row)
	return err
}

// Marked reports whether Mark was called for a row.
func (f *Finder) Marked(row int64) (bool, error) {
	if f.marks == nil {
		return false, nil
	}
	var mark [1]byte
	if _, err := f.marks.ReadAt(mark[:], row); err != nil && err != io.EOF {
		return false, err
	}
	return mark[0] != 0, nil
}

// Close releases the temporary files.
func (f *Finder) Close() {
	f.runs.Close() // closing a nil *os.File is harmless
	f.marks.Close()
}

// run is a cursor in a sorted run.
type run struct {
	in   *bufio.Reader
	head Entry
}

func (r *run) next() (err error) {
	var length int64
	for _, n := range []*int64{&r.head.Row, &r.head.Line, &r.head.Sum, &length} {
		if *n, err = binary.ReadVarint(r.in); err != nil {
			return err
		}
	}
	r.head.Key = make([]byte, length)
	_, err = io.ReadFull(r.in, r.head.Key)
	return err
}

// runHeap implements heap.Interface.
type runHeap []*run

func (h runHeap) Len() int           { return len(h) }
func (h runHeap) Less(i, j int) bool { return compare(h[i].head, h[j].head) < 0 }
func (h runHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *runHeap) Push(r any)        { *h = append(*h, r.(*run)) }

func (h *runHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
