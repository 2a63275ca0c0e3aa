//go:build !linux

package proc

import (
	"syscall"
	"time"
)

// groupRuns reports whether the group has any process.
func groupRuns(id int) bool { return syscall.Kill(-id, 0) != syscall.ESRCH }

// Only Linux lets a process adopt orphans.
func AdoptOrphans()            {}
func ReapOrphans()             {}
func EndOrphans(time.Duration) {}
