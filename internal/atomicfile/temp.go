package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"time"
)

// A temporary file is named .NAME.RANDOM.part.
const tempPrefix, tempSuffix = ".", ".part"

// staleAfter is how long a temporary file must be unmodified before its writer is assumed to have crashed.
const staleAfter = 24 * time.Hour

// tempName matches the names of temporary files, including the form .RANDOM.part of earlier releases.
var tempName = regexp.MustCompile(`^\.(.+\.)?\d{1,10}\.part$`)

// CreateUnlinked is like [os.CreateTemp], but removes the file's name, so that a crash leaves nothing behind.
// It fails on Windows, which cannot remove an open file.
func CreateUnlinked(dir, pattern string) (*os.File, error) {
	f, err := os.CreateTemp(dir, pattern)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	return f, nil
}

// IsTemp reports whether name, a file name without a directory, is that of a temporary file.
func IsTemp(name string) bool { return tempName.MatchString(name) }

// RemoveStaleTemps removes the temporary files in dir that have not been modified for a day. Another process
// may still be writing newer ones. It ignores errors, because a leftover only wastes space.
//
// A file must also be a day older than the directory's own modification time, because a file server's clock may
// differ from the local one.
func RemoveStaleTemps(dir string) {
	parent, err := os.Stat(dir)
	if err != nil {
		return
	}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if !IsTemp(e.Name()) {
			continue
		}
		if info, err := e.Info(); err == nil && min(time.Since(info.ModTime()), parent.ModTime().Sub(info.ModTime())) > staleAfter {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}
