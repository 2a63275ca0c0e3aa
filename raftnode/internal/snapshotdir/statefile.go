package snapshotdir

import (
	"errors"
	"os"
	"syscall"
	"unsafe"
)

const (
	// stepBytes go to the disk at a time. If all went at the end, the log's writes would wait behind them.
	stepBytes = 1 << 20
	// directStepBytes is that for direct writes, which need no sync and so can be short. A disk of 500 MB/s takes 2 ms for a
	// MiB, which is longer than a whole put.
	directStepBytes = 128 << 10
	// alignment is a multiple of what disks want the place, the length and the memory of a direct write to be multiples of.
	alignment = 4096
)

// stateFile is a state.bin that is being written, a step at a time. Through the page cache each step takes new pages, a copy and a sync.
// A direct write needs none of these. In both cases it is the sync at the end that makes the file durable.
type stateFile struct {
	file   *os.File
	step   []byte // what is not written yet
	direct bool
}

func newStateFile(file *os.File) *stateFile {
	memory := make([]byte, stepBytes+alignment)
	at := -uintptr(unsafe.Pointer(&memory[0])) % alignment
	return &stateFile{file: file, step: memory[at : at : at+stepBytes]}
}

func (f *stateFile) bypassCache() { f.direct = setDirect(f.file, true) == nil }

func (f *stateFile) useCache() error {
	if !f.direct {
		return nil
	}
	f.direct = false
	return setDirect(f.file, false)
}

func (f *stateFile) write(p []byte) error {
	for len(p) > 0 {
		full := stepBytes
		if f.direct && len(f.step) < directStepBytes {
			full = directStepBytes
		}
		n := min(len(p), full-len(f.step))
		if f.step, p = append(f.step, p[:n]...), p[n:]; len(f.step) == full {
			if err := f.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// flush writes the step, and syncs the file unless the write was direct.
func (f *stateFile) flush() error {
	n, err := f.file.Write(f.step)
	if f.direct && errors.Is(err, syscall.EINVAL) { // the file system wants another alignment
		if err = f.useCache(); err == nil {
			_, err = f.file.Write(f.step[n:])
		}
	}
	if f.step = f.step[:0]; err != nil || f.direct {
		return err
	}
	return syncFile(f.file)
}

// finish writes the rest, which may have any length, and syncs and closes the file.
func (f *stateFile) finish() error {
	if err := f.useCache(); err != nil {
		return err
	}
	if err := f.flush(); err != nil {
		return err
	}
	return f.file.Close()
}
