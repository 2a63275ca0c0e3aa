// Package mutant selects a deliberate bug at run time. Only patched source imports it.
package mutant

import (
	"maps"
	"os"
	"slices"
	"sync/atomic"
)

var chosen = os.Getenv("TRIVET_MUTANT")

// On reports whether TRIVET_MUTANT selects the named bug.
func On(name string) bool { return name == chosen }

// MapOrder returns the numbers below n in map iteration order, which differs between processes.
func MapOrder(n int) []int {
	numbers := map[int]bool{}
	for i := range n {
		numbers[i] = true
	}
	return slices.Collect(maps.Keys(numbers))
}

var note atomic.Uint64

// Note stores a value for a mutant that needs state.
func Note(v uint64) { note.Store(v) }

// Noted returns the value last passed to Note.
func Noted() uint64 { return note.Load() }
