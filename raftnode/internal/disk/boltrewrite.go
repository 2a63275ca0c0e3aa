package disk

import (
	"bytes"
	"io"
	"os"

	"trivet/internal/fsspace"
)

// rewriteBolt makes a bolt file durable by rewriting its pages in place. After a failed sync, the kernel marks
// unwritten pages as clean. A restarted member could then rely on a term, vote or segment list that exists only
// in the page cache (wal/tail.go does the same for the log).
//
// bolt never overwrites a page of its last durable transaction, and commits by writing a meta page last. The
// two meta pages are written last here too, so a power loss in between leaves the previous state valid. Pages
// beyond those in use are not touched.
func rewriteBolt(path string, pageBytes, used int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	err = rewritePages(f, pageBytes, used)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

// pagedFile is the part of *os.File that rewritePages uses.
type pagedFile interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
}

func rewritePages(f pagedFile, pageBytes, used int64) error {
	b := make([]byte, 1<<20)
	for _, part := range [][2]int64{{2 * pageBytes, used}, {0, 2 * pageBytes}} {
		for at := part[0]; at < part[1]; {
			n, err := f.ReadAt(b[:min(int64(len(b)), part[1]-at)], at)
			if err != nil && err != io.EOF {
				return err
			}
			_, werr := f.WriteAt(b[:n], at)
			if fsspace.Exhausted(werr) {
				werr = writePages(f, b[:n], at, int(pageBytes))
			}
			if werr != nil {
				return werr
			}
			if at += int64(n); err == io.EOF {
				break
			}
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// writePages writes each run of non-zero pages. Zero pages may be holes that would need new space, and a full
// disk must not prevent a start.
func writePages(f io.WriterAt, b []byte, at int64, pageBytes int) error {
	none := make([]byte, pageBytes)
	for from := 0; from < len(b); {
		to := from
		for to < len(b) {
			end := min(to+pageBytes, len(b))
			if bytes.Equal(b[to:end], none[:end-to]) {
				break
			}
			to = end
		}
		if to > from {
			if _, err := f.WriteAt(b[from:to], at+int64(from)); err != nil {
				return err
			}
		}
		from = to + pageBytes // skip the zero page
	}
	return nil
}
