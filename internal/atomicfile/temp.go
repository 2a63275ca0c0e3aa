package atomicfile

import (
	"os"
	"path/filepath"
	"strings"
	"time"
)

// A temporary file is named .NAME.RANDOM.part.
const tempPrefix, tempSuffix = ".", ".part"

// staleAfter is how long a temporary file must be unmodified before its writer is assumed to have crashed.
const staleAfter = 24 * time.Hour

// IsTemp reports whether name, a file name without a directory, is that of a temporary file.
func IsTemp(name string) bool {
	return strings.HasPrefix(name, tempPrefix) && strings.HasSuffix(name, tempSuffix)
}

// RemoveStaleTemps removes the temporary files in dir that have not been modified for a day. Another process may
// still be writing newer ones. It ignores errors, because a leftover only wastes space.
func RemoveStaleTemps(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if !IsTemp(e.Name()) {
			continue
		}
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > staleAfter {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}
