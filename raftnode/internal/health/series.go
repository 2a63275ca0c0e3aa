package health

import (
	"slices"
	"time"
)

const (
	// A delay is persistent if it was reached in persistentTicks of the last windowTicks.
	windowTicks, persistentTicks = 8, 5
	// A delay is occasional if it was reached in occasionalTicks of the last memoryTicks.
	memoryTicks, occasionalTicks = 32, 3
	// A delay is recurring if it was reached in recurringTicks of the last longMemoryTicks, in at least
	// occasionalTicks separate episodes. It is rare if it was reached in occasionalTicks of the last
	// longMemoryTicks.
	longMemoryTicks, recurringTicks = 64, 16
)

// series holds the longest delay of each recent tick.
type series struct {
	current time.Duration
	past    [longMemoryTicks]time.Duration // newest first
}

func (s *series) observe(d time.Duration) { s.current = max(s.current, d) }

func (s *series) tick() {
	copy(s.past[1:], s.past[:])
	s.past[0], s.current = s.current, 0
}

// reached returns the longest delay that was reached or exceeded in at least count ticks. ticks is the number
// of recent ticks to consider.
func (s *series) reached(count, ticks int) time.Duration {
	sorted := s.past
	slices.Sort(sorted[:ticks])
	return sorted[ticks-count]
}

func (s *series) persistent() time.Duration { return s.reached(persistentTicks, windowTicks) }
func (s *series) occasional() time.Duration { return s.reached(occasionalTicks, memoryTicks) }
func (s *series) rare() time.Duration       { return s.reached(occasionalTicks, longMemoryTicks) }
func (s *series) latest() time.Duration     { return max(s.current, slices.Max(s.past[:windowTicks])) }

func (s *series) recurring() time.Duration {
	delay, episodes := s.reached(recurringTicks, longMemoryTicks), 0
	for i, d := range s.past {
		if d >= delay/2 && (i == 0 || s.past[i-1] < delay/2) {
			episodes++
		}
	}
	if episodes < occasionalTicks {
		return 0
	}
	return delay
}
