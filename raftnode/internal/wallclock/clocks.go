package wallclock

import (
	"slices"
	"sync"
	"time"
)

const (
	// maxAge is how long a reading of a peer's clock stays valid. It limits the error from clock drift.
	maxAge = 30 * time.Second
	// maxStep is how far the local wall clock may jump before the readings are discarded. It jumps when a
	// suspended host resumes, whose monotonic clock has missed that time.
	maxStep = time.Second
)

// Clocks holds the readings of the peers' clocks. The zero value is ready, and safe for concurrent use.
type Clocks struct {
	mu       sync.Mutex
	readings map[string]reading
}

type reading struct{ wall, arrived time.Time }

func (r reading) at(now time.Time) (wall time.Time, valid bool) {
	age := now.Sub(r.arrived)
	return r.wall.Add(age), age <= maxAge && (now.Round(0).Sub(r.arrived)-age).Abs() <= maxStep
}

// Observe records that a peer's clock showed wall at some moment of a round trip that has just ended.
func (c *Clocks) Observe(id string, wall time.Time, roundTrip time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, old := time.Now(), c.readings[id]
	if estimate, valid := old.at(now); valid && now.Sub(old.arrived) < maxAge/2 && estimate.After(wall) && estimate.Sub(wall) <= roundTrip {
		return // keep the old reading: the new one is earlier only because its response was delayed
	}
	if c.readings == nil {
		c.readings = map[string]reading{}
	}
	c.readings[id] = reading{wall, now}
}

// Majority returns the Unix time in milliseconds that a majority of the voters has reached, or 0 if too
// few clocks are known. own is the wall clock of the member self.
func (c *Clocks) Majority(voters []string, self string, own time.Time) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, known := time.Now(), make([]int64, 0, 9)
	for _, id := range voters {
		if id == self {
			known = append(known, own.UnixMilli())
		} else if wall, valid := c.readings[id].at(now); valid {
			known = append(known, wall.UnixMilli())
		}
	}
	quorum := len(voters)/2 + 1
	if len(known) < quorum {
		return 0
	}
	slices.Sort(known)
	return uint64(max(known[len(known)-quorum], 1))
}
