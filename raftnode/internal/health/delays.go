package health

import (
	"slices"
	"time"

	"trivet/internal/trivetpb"
)

// Cause is the reason why a member is slow. CPU, Disk and Network also serve as indexes into
// HealthReply.OccasionalMicros.
type Cause int

const (
	CPU Cause = iota
	Disk
	Network
	causes
	// Lag and Link are judged by their effect instead of a measured delay; see lag.go and trial.go.
	Lag
	Link
)

// rareDisk is the index in HealthReply.OccasionalMicros of the disk's rare delay (series.rare).
const rareDisk = int(causes)

// slowestDiskBytesPerSecond is the throughput that any healthy disk is assumed to have. Wrote subtracts the
// transfer time at this rate, so that the large writes of a member that is catching up do not count as delays.
const slowestDiskBytesPerSecond = 20 << 20

// maxMissedTicks limits how many missed ticks are added to the CPU series after a long wait for a CPU. A single
// pause of the process must not look like a persistent delay.
const maxMissedTicks = 2

// link holds another voter's latest health report, and the delays of the probes sent to it.
type link struct {
	report     *trivetpb.HealthReply
	age        int // ticks since the report arrived
	roundTrips [5]time.Duration
	stalls     series
}

// Wrote records how long a log write took, or has taken so far.
func (j *Judge) Wrote(took time.Duration, bytes int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.disk.observe(took - time.Duration(bytes)*time.Second/slowestDiskBytesPerSecond)
	j.diskIdleTicks = 0
}

// Probed records a voter's response to a probe. A nil report makes the Judge forget the voter, for example
// because it is down or was removed.
func (j *Judge) Probed(id string, roundTrip time.Duration, report *trivetpb.HealthReply) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(report.GetOccasionalMicros()) < int(causes) {
		delete(j.links, id)
		return
	}
	l := j.links[id]
	if l == nil {
		l = new(link)
		j.links[id] = l
	}
	l.report, l.age = report, 0
	// Distance and a saturated link delay every probe, whereas packet loss delays only some, but by much more.
	// So only the excess over three times the median round trip counts as a stall.
	copy(l.roundTrips[1:], l.roundTrips[:])
	l.roundTrips[0] = roundTrip
	l.stalls.observe(roundTrip - 3*l.roundTrip())
}

// roundTrip returns the median of the recent round trips.
func (l *link) roundTrip() time.Duration {
	sorted := l.roundTrips
	slices.Sort(sorted[:])
	return sorted[len(sorted)/2]
}

// closeTick ends the current tick of every series.
func (j *Judge) closeTick() {
	wait := j.cpu.current
	for range min(wait/j.tick, maxMissedTicks) {
		j.cpu.tick()
		j.cpu.observe(wait)
	}
	j.cpu.tick()
	// A tick without a write says nothing about the disk, but old evidence must expire.
	if j.diskIdleTicks == 0 || j.diskIdleTicks > memoryTicks {
		if j.now > j.excusedUntil {
			j.diskUnexcused.observe(j.disk.current)
		}
		j.diskUnexcused.tick()
		j.disk.tick()
	}
	j.diskIdleTicks++
	for id, l := range j.links {
		l.stalls.tick()
		if l.age++; l.age > windowTicks {
			delete(j.links, id)
		}
	}
}

// delays returns a statistic, such as series.persistent, of this member's CPU, disk and network delays.
func (j *Judge) delays(statistic func(*series) time.Duration) [causes]time.Duration {
	return [causes]time.Duration{
		CPU:     statistic(&j.cpu),
		Disk:    statistic(&j.disk),
		Network: j.overQuorum(func(l *link) time.Duration { return statistic(&l.stalls) }),
	}
}

func (j *Judge) quorumRoundTrip() time.Duration { return j.overQuorum((*link).roundTrip) }

// overQuorum returns the worst delay among the best links that form a quorum with this member, so that one
// unhealthy peer does not make this member look slow.
func (j *Judge) overQuorum(delay func(*link) time.Duration) time.Duration {
	var delays []time.Duration
	for _, l := range j.links {
		delays = append(delays, delay(l))
	}
	slices.Sort(delays)
	if needed := min(j.quorum-1, len(delays)); needed > 0 {
		return delays[needed-1]
	}
	return 0
}
