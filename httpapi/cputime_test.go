//go:build !linux

package httpapi

import "time"

// processTime returns 0, because it is implemented only on Linux.
func processTime() time.Duration { return 0 }
