package snapshotdir

import "os"

// stepBytes is how much is written between two syncs. A single sync at the end would stall the
// log's writes behind the whole snapshot.
const stepBytes = 1 << 20

// stateFile writes a state.bin, syncing it after every stepBytes.
type stateFile struct {
	file *os.File
	step []byte // buffered bytes, not yet written
}

func newStateFile(file *os.File) *stateFile {
	return &stateFile{file: file, step: make([]byte, 0, stepBytes)}
}

func (f *stateFile) write(p []byte) error {
	for len(p) > 0 {
		n := min(len(p), stepBytes-len(f.step))
		if f.step, p = append(f.step, p[:n]...), p[n:]; len(f.step) == stepBytes {
			if err := f.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// flush writes the buffered bytes and syncs the file.
func (f *stateFile) flush() error {
	_, err := f.file.Write(f.step)
	if f.step = f.step[:0]; err != nil {
		return err
	}
	return syncFile(f.file)
}

// finish flushes and closes the file.
func (f *stateFile) finish() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.file.Close()
}
