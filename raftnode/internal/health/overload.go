package health

import "time"

const (
	// minWorkingCPUs is the CPU usage that separates an overloaded member, which is working off a backlog, from
	// a starved one, which hardly runs.
	minWorkingCPUs = 0.05
	// patienceTicks is how long a leader and a follower may be silent while either is overloaded.
	patienceTicks = 8
)

// Woke records how long a runnable goroutine waited for a CPU, and how many CPUs the process used meanwhile.
func (j *Judge) Woke(late time.Duration, cpus float64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.cpu.observe(late)
	switch {
	case late < j.floor/2:
	case cpus >= minWorkingCPUs:
		j.overloadedUntil = j.now + windowTicks
	case late >= j.tick:
		j.overloadedUntil = 0
	}
}

func (j *Judge) overloaded() bool { return j.now < j.overloadedUntil && j.Verdict() == nil }

// Patience returns how long to wait for a silent peer if it or this member is overloaded, and otherwise 0.
func (j *Judge) Patience(id string) time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	if l := j.links[id]; j.overloaded() || l != nil && l.report.Overloaded {
		return patienceTicks * j.tick
	}
	return 0
}
