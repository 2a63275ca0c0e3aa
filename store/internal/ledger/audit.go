package ledger

import "fmt"

// Audit collects what the rooms find when they recompute their derived data. The tests of the whole state machine
// make one between entries.
type Audit struct {
	// Dues has every deadline that the rooms expect in State.Dues, with its time.
	Dues map[*Due]uint64
	// Faults describes what is wrong.
	Faults []string
}

// Expect records a fault unless ok is set.
func (a *Audit) Expect(ok bool, format string, args ...any) {
	if !ok {
		a.Faults = append(a.Faults, fmt.Sprintf(format, args...))
	}
}

// Equal records a fault unless a stored value equals the recomputed one.
func (a *Audit) Equal[T comparable](what string, stored, recomputed T) {
	if stored != recomputed {
		a.Faults = append(a.Faults, fmt.Sprintf("%s is %v, but should be %v", what, stored, recomputed))
	}
}
