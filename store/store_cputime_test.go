//go:build !linux

package store

import "time"

var processStart = time.Now()

// threadTime falls back to elapsed time on systems other than Linux, so it includes time spent on other
// threads.
func threadTime() time.Duration { return time.Since(processStart) }
