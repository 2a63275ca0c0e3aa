package floor

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

const (
	blockBytes = 4 << 10
	// fileBytes is the size of a File. Once it is full, it is written again from its beginning.
	fileBytes = 16 << 20
)

// File is a log that is written as Trivet's is at best: whole blocks, past the page cache, with the sync as a part of the write, and over
// blocks that the file has already, so that the file system's journal has nothing to note.
type File struct {
	file interface {
		io.WriterAt
		io.Closer
	}
	// content is what the file has. It is mapped, for the alignment that direct writes need.
	content []byte
	end     int
}

// ErrNoDisk says that a folder is in memory, or takes no direct writes.
var ErrNoDisk = errors.New("floor needs direct writes to a disk: set TMPDIR to a folder on ext4 or XFS")

// Create creates a file, or empties it. It must be closed.
func Create(path string) (*File, error) {
	var folder unix.Statfs_t
	if unix.Statfs(filepath.Dir(path), &folder) == nil && folder.Type == unix.TMPFS_MAGIC { // which takes such writes, and syncs nothing
		return nil, ErrNoDisk
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|unix.O_DIRECT|unix.O_DSYNC, 0o600)
	if errors.Is(err, unix.EINVAL) {
		return nil, ErrNoDisk
	} else if err != nil {
		return nil, err
	}
	content, err := unix.Mmap(-1, 0, fileBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, errors.Join(os.NewSyscallError("mmap", err), file.Close())
	}
	f := &File{file: file, content: content}
	if _, err := file.WriteAt(content, 0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// CreateAsync is Create for a process with other goroutines, which go on while Append waits for the disk.
func CreateAsync(path string) (*File, error) {
	f, err := Create(path)
	if err != nil {
		return nil, err
	}
	async, err := newAsyncWriter(f.file.(*os.File))
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	f.file = async
	return f, nil
}

// Append writes the bytes, and returns once they are synced.
func (f *File) Append(b []byte) error {
	for part := range slices.Chunk(b, fileBytes) {
		if err := f.appendPart(part); err != nil {
			return err
		}
	}
	return nil
}

func (f *File) appendPart(b []byte) error {
	if f.end+len(b) > fileBytes {
		f.end = 0
	}
	from := f.end / blockBytes * blockBytes
	f.end += copy(f.content[f.end:], b)
	to := (f.end + blockBytes - 1) / blockBytes * blockBytes
	_, err := f.file.WriteAt(f.content[from:to], int64(from))
	return err
}

// Close closes the file.
func (f *File) Close() error { return errors.Join(unix.Munmap(f.content), f.file.Close()) }
