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

type reading struct {
	wall, arrived time.Time
	// roundTrip is how far the peer's clock may have advanced before the reading arrived.
	roundTrip time.Duration
	// doubted is set if a later reading suggests that this host was frozen, which makes this one too early.
	doubted bool
}

func (r reading) at(now time.Time) (wall time.Time, valid bool) {
	age := now.Sub(r.arrived)
	return r.wall.Add(age), age <= maxAge && (now.Round(0).Sub(r.arrived)-age).Abs() <= maxStep
}

// Observe records that a peer's clock showed wall at some moment of a round trip that has just ended.
func (c *Clocks) Observe(id string, wall time.Time, roundTrip time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, old := time.Now(), c.readings[id]
	if estimate, valid := old.at(now); valid && !old.doubted && now.Sub(old.arrived) < maxAge/2 && estimate.After(wall) && estimate.Sub(wall) <= roundTrip {
		return // keep the old reading: the new one is earlier only because its response was delayed
	}
	if c.readings == nil {
		c.readings = map[string]reading{}
	}
	if estimate, _ := old.at(now); !old.arrived.IsZero() && wall.Sub(estimate)-old.roundTrip > maxStep {
		for other, r := range c.readings { // either that clock has jumped, or both of this host's clocks stood still
			r.doubted = true
			c.readings[other] = r
		}
	}
	c.readings[id] = reading{wall: wall, arrived: now, roundTrip: roundTrip}
}

// Read returns two Unix times in milliseconds, between which the true time lies if fewer than a majority of the
// voters have a wrong clock. own is the wall clock of the member self.
//
// majority is the time that a majority of the voters has reached, or 0 if too few clocks are known. latest is
// the time that a majority has not passed. Without enough recent readings, it is the latest time that any clock
// suggests, however old its reading, or 0 if the only evidence is the member's own clock.
func (c *Clocks) Read(voters []string, self string, own time.Time) (majority, latest uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, lower, upper := time.Now(), make([]int64, 0, 9), make([]int64, 0, 9)
	for _, id := range voters {
		r := c.readings[id]
		wall, valid := r.at(now)
		if id == self {
			r, wall, valid = reading{}, own, true
		}
		if valid {
			lower = append(lower, wall.UnixMilli())
		}
		if valid && !r.doubted {
			upper = append(upper, ceilMS(wall.Add(r.roundTrip)))
		}
	}
	quorum := len(voters)/2 + 1
	if len(lower) >= quorum {
		slices.Sort(lower)
		majority = uint64(max(lower[len(lower)-quorum], 1))
	}
	if len(upper) >= quorum {
		slices.Sort(upper)
		return majority, max(uint64(max(upper[quorum-1], 1)), majority)
	}
	var highest int64
	for _, id := range voters {
		if r, ok := c.readings[id]; ok {
			wall, _ := r.at(now)
			highest = max(highest, ceilMS(wall.Add(r.roundTrip)), ceilMS(own), 1)
		}
	}
	return majority, uint64(highest)
}

func ceilMS(t time.Time) int64 { return t.Add(time.Millisecond - 1).UnixMilli() }
