package check

import (
	"maps"
	"slices"

	"trivet/jepsen-lite/history"
)

// Booking has the slots from Start up to, but not including, End.
type Booking struct {
	Start int `json:"start"`
	End   int `json:"end"`
}

// Overlaps reports whether two bookings share a slot.
func (b Booking) Overlaps(c Booking) bool { return b.Start < c.End && c.Start < b.End }

// Calendar is a read of all bookings by key, and of the keys that their reminders name, at one revision.
type Calendar struct {
	Bookings  map[string]Booking `json:"bookings"`
	Reminders []string           `json:"reminders"`
}

// Bookings checks that no read shows bookings that overlap, and that each booking has exactly one reminder.
func Bookings(calls []history.Call) *Result {
	r := NewResult("booking: no overlap, and one reminder each")
	reads, commits := 0, map[bool]int{}
	for _, c := range calls {
		switch out := c.Out.(type) {
		case bool:
			commits[out]++
		case Calendar:
			reads++
			keys := slices.Sorted(maps.Keys(out.Bookings))
			for i, key := range keys {
				for _, other := range keys[:i] {
					if out.Bookings[key].Overlaps(out.Bookings[other]) {
						r.violated("%s at %s on %s: %s has %v, and %s has %v", c.F, at(c.Invoked), c.Node, key, out.Bookings[key], other, out.Bookings[other])
					}
				}
			}
			if !slices.Equal(keys, slices.Sorted(slices.Values(out.Reminders))) {
				r.violated("%s at %s on %s: the bookings are %v, but the reminders are for %v", c.F, at(c.Invoked), c.Node, keys, out.Reminders)
			}
		}
	}
	if commits[true] == 0 {
		r.inconclusive("nothing was booked")
	}
	r.figure("reads", reads)
	r.figure("commits", commits[true])
	r.figure("conflicts", commits[false])
	return r
}
