package disk

import (
	"os"
	"runtime"
)

// SyncFolder makes renames and new files in a directory durable.
func SyncFolder(dir string) error {
	if runtime.GOOS == "windows" { // cannot sync a directory
		return nil
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}
