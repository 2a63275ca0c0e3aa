package disk

import (
	"errors"
	"os"
	"time"
)

// If a large file is removed, ext4 frees all of its space in one piece. That keeps the writes to other files waiting, those
// to the log too: 35 to 40 ms for 64 MiB, and longer for a large snapshot. So a large file is opened before it is removed,
// which keeps its space, and the space is given back a little at a time after that.
const (
	// shrinkStep is given back at a time, and takes some 2 ms.
	shrinkStep = 4 << 20
	// shrinkPause is left to others after each step.
	shrinkPause = 10 * time.Millisecond
)

// OpenToRemove opens a file for a later Shrink. It fails if the file system has no link counts.
func OpenToRemove(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && removed(info) {
		err = errors.ErrUnsupported
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Shrink gradually frees the space of an unlinked file and closes it. A file that still has a link
// is only closed. If stop is closed, the remaining space is freed at once.
func Shrink(f *os.File, stop <-chan struct{}) {
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !removed(info) {
		return
	}
	for size := info.Size(); size > shrinkStep; {
		size -= shrinkStep
		if f.Truncate(size) != nil {
			return
		}
		select {
		case <-time.After(shrinkPause):
		case <-stop:
			return
		}
	}
}
