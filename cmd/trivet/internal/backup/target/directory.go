package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"trivet/internal/atomicfile"
)

// directory stores objects as files.
type directory struct {
	root string
	tidy sync.Once
}

func newDirectory(path string) *directory { return &directory{root: filepath.Clean(path)} }

func (d *directory) String() string { return d.root }

func (d *directory) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

func (d *directory) Create(ctx context.Context, name string, r io.ReaderAt, size int64) error {
	path := d.path(name)
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s: %w", path, ErrExists)
	}
	if err := atomicfile.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return explain(err)
	}
	// Temporary files go in the root, so that one listing finds everything that crashes left behind.
	d.tidy.Do(func() { atomicfile.RemoveStaleTemps(d.root) })
	err := atomicfile.WriteFunc(path, atomicfile.Options{Exclusive: true, TempDir: d.root}, func(file *os.File) error {
		_, err := io.Copy(file, &ctxReader{ctx, io.NewSectionReader(r, 0, size)})
		return err
	})
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s: %w", path, ErrExists)
	}
	if err = explain(err); errors.Is(err, ErrFull) {
		atomicfile.RemoveStaleTemps(d.root) // frees the temporary files that were too recent to remove at the first write
	}
	return err
}

func (d *directory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	file, err := os.Open(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", d.path(name), ErrMissing)
	}
	return file, explain(err)
}

func (d *directory) List(ctx context.Context, prefix, after string) ([]Object, error) {
	var found []Object
	root := d.path(prefix)
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil // the directory does not exist yet, or a file was removed concurrently
		case err != nil:
			return err
		case entry.IsDir() || atomicfile.IsTemp(entry.Name()):
			return ctx.Err()
		}
		relative, err := filepath.Rel(d.root, path)
		if err != nil {
			return err
		}
		name := filepath.ToSlash(relative)
		if name <= after {
			return nil
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil {
			found = append(found, Object{name, info.Size()})
		}
		return err
	})
	if err != nil {
		return nil, explain(err)
	}
	// WalkDir sorts each directory separately, which puts "a/b" before "a-b".
	slices.SortFunc(found, func(a, b Object) int { return strings.Compare(a.Name, b.Name) })
	return found, nil
}

func (d *directory) Dirs(context.Context) ([]string, error) {
	entries, err := os.ReadDir(d.root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var names []string
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, explain(err)
}

func (d *directory) Remove(_ context.Context, name string) error {
	err := os.Remove(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return explain(err)
}

// explain adds a remedy to an error that reports a full disk, a read-only file system or a denied permission.
// It returns other errors unchanged.
func explain(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return full(err)
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w: mount it read-write or, under systemd, add it to the unit's ReadWritePaths", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: grant this user access, or choose another directory", err)
	}
	return err
}

// ctxReader aborts a copy when its context is canceled.
type ctxReader struct {
	ctx context.Context
	r   io.Reader
}

func (r *ctxReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}
