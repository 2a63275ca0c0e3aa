package wallclock

import (
	"cmp"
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
	// maxJump is how far a peer's clock may gain between two readings before this host suspects that it was frozen.
	// It is more than a clock that is being slewed gains.
	maxJump = 50 * time.Millisecond
)

// Clocks holds the readings of the peers' clocks. The zero value is ready, and safe for concurrent use.
type Clocks struct {
	mu       sync.Mutex
	readings map[string]reading
	// probed is when the last round trip began. A freeze before then has shown in its reading.
	probed time.Time
	// known is the last time of the majority that Read has computed.
	known reading
	// The Unix times, in milliseconds, of a suspected freeze that NextFreeze has not returned yet, and of the one that
	// it returned last. 0 is none.
	suspectedMS, repairingMS uint64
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

// Observe records that a peer's clock showed wall at some moment of a round trip that has just ended. It reports
// whether that clock has jumped ahead, in which case the caller must see to it that NextFreeze is called.
func (c *Clocks) Observe(id string, wall time.Time, roundTrip time.Duration) (jumped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, old, probed := time.Now(), c.readings[id], c.probed
	c.probed = now.Add(-roundTrip)
	if estimate, valid := old.at(now); valid && !old.doubted && now.Sub(old.arrived) < maxAge/2 && estimate.After(wall) && estimate.Sub(wall) <= roundTrip {
		return false // keep the old reading: the new one is earlier only because its response was delayed
	}
	if c.readings == nil {
		c.readings = map[string]reading{}
	}
	if estimate, _ := old.at(now); !old.arrived.IsZero() && wall.Sub(estimate)-old.roundTrip > maxJump {
		jumped = true
		if since, _ := c.known.at(probed); c.suspectedMS == 0 && !c.known.arrived.IsZero() {
			c.suspectedMS = uint64(max(since.UnixMilli(), 1))
		}
		for other, r := range c.readings { // either that clock has jumped, or both of this host's clocks stood still
			r.doubted = true
			c.readings[other] = r
		}
	}
	c.readings[id] = reading{wall: wall, arrived: now, roundTrip: roundTrip}
	return jumped
}

// NextFreeze returns the earliest Unix time, in milliseconds, at which this host may have been frozen since the last
// call, or 0 if no clock has jumped. From that time on, Read may have returned too early a latest time. So the time of
// the majority stops there until the next call, which lets the caller first correct what it derived from those.
func (c *Clocks) NextFreeze() (sinceMS uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.repairingMS, c.suspectedMS = c.suspectedMS, 0
	return c.repairingMS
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
		c.known = reading{wall: time.UnixMilli(int64(majority)), arrived: now}
		majority = min(majority, cmp.Or(c.repairingMS, c.suspectedMS, majority))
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
