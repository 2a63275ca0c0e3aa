//go:build !unix

package cputime

import "time"

// Used reports false: the process's CPU time is unavailable on this platform.
func Used() (time.Duration, bool) { return 0, false }
