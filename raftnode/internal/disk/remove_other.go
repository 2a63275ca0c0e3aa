//go:build !unix

package disk

import "os"

// removed returns false, because link counts are not available on this platform.
func removed(os.FileInfo) bool { return false }
