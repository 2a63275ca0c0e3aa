//go:build !linux

package proc

import (
	"syscall"
	"time"
)

// groupRuns reports whether the group has any process.
func groupRuns(id int) bool { return syscall.Kill(-id, 0) != syscall.ESRCH }

// groupRoots returns the argument with which kill(2) signals the whole group, because its processes cannot be listed.
func groupRoots(id int) []int { return []int{-id} }

// StartReaper does nothing, because only a Linux container makes this process PID 1.
func (c *GroupCommand) StartReaper() (stop func()) { return func() {} }

// Only Linux lets a process adopt orphans.
func AdoptOrphans()            {}
func ReapOrphans()             {}
func EndOrphans(time.Duration) {}
