package atomicfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Options control how a file is written. The zero value replaces the file with one that only its owner can access.
type Options struct {
	// Mode is the file's permissions, regardless of the umask. Zero means 0600, less the umask.
	Mode fs.FileMode
	// InheritOwner assigns the file to the owner of its directory if the process runs as root, so that a service
	// that runs as that user can read it.
	InheritOwner bool
	// Exclusive makes the write fail with fs.ErrExist if the file exists. On a file system without hard links,
	// two concurrent writers may both succeed.
	Exclusive bool
	// TempDir is the directory for the temporary file, on the same file system. Empty means the file's directory.
	TempDir string
}

// Tests replace these to observe the order of operations and to inject faults.
var fsync, link = (*os.File).Sync, os.Link

// Write atomically creates or replaces the file at path. Its directory must exist.
//
// After an error the previous file is unchanged, unless only the final directory sync failed: then the new file
// is in place but may not be durable.
func Write(path string, data []byte, opts Options) error {
	return WriteFunc(path, opts, func(f *os.File) error {
		_, err := f.Write(data)
		return err
	})
}

// WriteFunc is like [Write] for streamed content. It passes the temporary file to fill, which may write, seek and
// read it, but must not close it. An error from fill cancels the write and is returned unchanged.
func WriteFunc(path string, opts Options, fill func(*os.File) error) error {
	dir := filepath.Dir(path)
	tempDir := cmp.Or(opts.TempDir, dir)
	f, err := os.CreateTemp(tempDir, tempPrefix+filepath.Base(path)+".*"+tempSuffix)
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("%s: %w", tempDir, pathErr.Err) // the random name would mean nothing to the user
	} else if err != nil {
		return err
	}

	err = fill(f)
	if err == nil && opts.InheritOwner {
		err = inheritOwner(f, dir)
	}
	if err == nil && opts.Mode != 0 {
		err = f.Chmod(opts.Mode)
	}
	if err == nil {
		err = fsync(f)
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	rename := os.Rename
	if opts.Exclusive {
		rename = renameExclusive
	}
	if err == nil {
		err = rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
		return err
	}
	return syncDirIfSupported(dir)
}

// renameExclusive renames a file unless the new name exists.
func renameExclusive(from, to string) error {
	err := link(from, to)
	switch {
	case err == nil:
		_ = os.Remove(from) // the file is in place; a leftover name is harmless
	case errors.Is(err, errors.ErrUnsupported), errors.Is(err, syscall.EPERM), errors.Is(err, syscall.EMLINK):
		// The file system has no hard links.
		if _, err := os.Lstat(to); err == nil {
			return &fs.PathError{Op: "create", Path: to, Err: fs.ErrExist}
		}
		return os.Rename(from, to)
	}
	return err
}
