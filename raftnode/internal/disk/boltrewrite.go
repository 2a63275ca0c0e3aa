package disk

import (
	"bytes"
	"io"
	"os"

	"trivet/internal/fsspace"
)

// rewriteBolt writes a bolt file once more, the same bytes, before it is opened. After a sync
// that failed the system takes what it could not write for written, and a start would go by a
// term, a vote or a list of segments that is in memory alone, until the power is lost
// (wal/tail.go has the same for the log).
//
// bolt never writes over a page that the last transaction on the disk needs, and names the
// pages of the next one in a meta page, at last. So the two meta pages come last here too: if
// the power is lost in between, what was on the disk still holds. What is beyond the pages in use is
// left alone.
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

// pagedFile is an *os.File.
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

// writePages writes the pages that are not all zeros, those that follow each other at once. The
// others may be free pages that never had room, and a full disk is to keep no member from starting.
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
		from = to + pageBytes // the one that is zeros
	}
	return nil
}
