package health

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"trivet/trivetpb"
)

const (
	// ratio is how many times slower than its peers a member must be.
	ratio = 4
	// confirmTicks gives the peers' reports time to show a slowdown that affects them too.
	confirmTicks = 3
	// snapshotTicks replaces confirmTicks during a snapshot.
	snapshotTicks = 60
	// A verdict outlasts its evidence by minHoldTicks, doubled at each relapse, because a member may look
	// healthy only while it has no clients.
	minHoldTicks, maxHoldTicks = 40, 640
	// handoverTicks is the minimum interval between the handovers of all members.
	handoverTicks = 120
	// electionTicks is how long a member may be unready and still count as serving.
	electionTicks = 4
	// peakTicks is how long the highest CPU usage is remembered.
	peakTicks = 2400
)

// Verdict says why a member is slow.
type Verdict struct {
	Cause Cause
	// Delay is the member's persistent delay, and Peers the occasional one of a quorum.
	Delay, Peers time.Duration
}

// CauseName returns "cpu", "disk" or "network", or "" if v is nil.
func (v *Verdict) CauseName() string {
	if v == nil {
		return ""
	}
	return [causes]string{CPU: "cpu", Disk: "disk", Network: "network"}[v.Cause]
}

func (v *Verdict) String() string {
	what := [causes]string{CPU: "it waited for a CPU for", Disk: "its disk writes took", Network: "its network stalled for"}
	return fmt.Sprintf("%s %v, against %v on other members", what[v.Cause], v.Delay.Round(time.Millisecond), v.Peers.Round(100*time.Microsecond))
}

// State is the member's situation during a tick.
type State struct {
	// Voters includes this member, if it is one.
	Voters  int
	Replica bool
	// Ready disregards the verdict.
	Ready        bool
	Snapshotting bool
	// CPUs is the process's CPU time divided by the elapsed time; 0 if unknown.
	CPUs float64
}

// Judge holds one member's measurements and verdict. It is safe for concurrent use.
type Judge struct {
	tick, floor time.Duration
	verdict     atomic.Pointer[Verdict] // written under mu

	mu             sync.Mutex
	cpu, disk      series
	links          map[string]*link // those with a recent report
	cpus, peakCPUs float64
	quorum         int
	replica        bool
	// persistent and occasional are this member's delays at the last tick.
	persistent, occasional [causes]time.Duration
	// These count consecutive ticks.
	diskIdleTicks, unreadyTicks, slowTicks int

	now                                                       int // in ticks, like the following
	hold                                                      int
	heldUntil, excusedUntil, noHandoverUntil, overloadedUntil int
}

// New returns a Judge for ticks of this length. It ignores delays below a fifth of that.
func New(tick time.Duration) *Judge {
	return &Judge{tick: tick, floor: tick / 5, links: map[string]*link{}, unreadyTicks: electionTicks}
}

// Verdict returns nil unless the member is slow. It does not block.
func (j *Judge) Verdict() *Verdict { return j.verdict.Load() }

// Tick updates the verdict.
func (j *Judge) Tick(s State) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.now++
	j.quorum, j.replica = s.Voters/2+1, s.Replica
	diskRecovered := j.disk.current < j.floor
	j.closeTick()
	j.persistent, j.occasional = j.delays((*series).persistent), j.delays((*series).occasional)
	j.cpus += (s.CPUs - j.cpus) / 3
	j.peakCPUs = max(j.cpus, j.peakCPUs*(1-1.0/peakTicks))
	if j.unreadyTicks++; s.Ready {
		j.unreadyTicks = 0
	}
	if s.Snapshotting {
		j.excusedUntil = j.now + windowTicks
	}

	held, found := j.Verdict(), j.compare()
	if j.slowTicks++; found == nil {
		j.slowTicks = 0
	}
	switch {
	case held != nil && found != nil:
		j.heldUntil = j.now + j.hold
		j.verdict.Store(found)
	case held != nil:
		if len(j.healthyPeers(held.Delay, "")) < j.quorum {
			j.hold /= 2 // the next verdict is no relapse
			j.verdict.Store(nil)
		} else if j.now >= j.heldUntil {
			j.verdict.Store(nil)
		}
	case found == nil, found.Cause == Disk && diskRecovered: // one long stall can fill the window
	case j.slowTicks >= snapshotTicks, j.slowTicks >= confirmTicks && j.now > j.excusedUntil:
		if j.now > j.heldUntil+maxHoldTicks {
			j.hold = 0
		}
		j.hold = min(max(2*j.hold, minHoldTicks), maxHoldTicks)
		j.heldUntil = j.now + j.hold
		j.verdict.Store(found)
	}
}

// compare looks for a delay that is usual here, and far beyond what a quorum sees even occasionally.
func (j *Judge) compare() *Verdict {
	for cause := range causes {
		delay := j.persistent[cause]
		if delay < j.floor {
			continue
		}
		var theirs []time.Duration
		peakCPUs := 0.0
		for _, r := range j.healthyPeers(delay, "") {
			theirs, peakCPUs = append(theirs, micros(r.OccasionalMicros[cause])), max(peakCPUs, r.PeakCpus)
		}
		slices.Sort(theirs)
		switch {
		case len(theirs) < j.quorum || delay < ratio*theirs[j.quorum-1]:
		case cause == CPU && 3*j.cpus >= peakCPUs: // overloaded, not starved: its successor would be too
		case cause != CPU && delay < ratio*j.occasional[CPU]: // the measurement includes waits for a CPU
		case j.replica && (cause == Network || cause == CPU && j.cpus >= minWorkingCPUs):
			// All replicas may share a link or be smaller than the voters, and no quorum rule keeps one ready.
		default:
			return &Verdict{cause, delay, theirs[j.quorum-1]}
		}
	}
	return nil
}

// healthyPeers returns the reports of the voters that serve much better than a member with this delay.
func (j *Judge) healthyPeers(delay time.Duration, except string) (reports []*trivetpb.HealthReply) {
	for id, l := range j.links {
		if r := l.report; id != except && r.Serving && !r.Slow && micros(r.PersistentMicros) < max(j.floor, delay/ratio) {
			reports = append(reports, r)
		}
	}
	return reports
}

// StandsAside reports whether the member is slow, and a quorum can replace a lost leader without it.
func (j *Judge) StandsAside(lostLeader string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	v := j.Verdict()
	return v != nil && len(j.healthyPeers(v.Delay, lostLeader)) >= j.quorum
}

// PeerIsSlow reports another voter's verdict.
func (j *Judge) PeerIsSlow(id string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.links[id] != nil && j.links[id].report.Slow
}

// MayHandOver reports that no member has recently called HandedOver.
func (j *Judge) MayHandOver() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.now >= j.noHandoverUntil && !j.anyPeer((*trivetpb.HealthReply).GetHandedOver)
}

// HandedOver records that the member gave up leadership because it is slow.
func (j *Judge) HandedOver() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.noHandoverUntil = j.now + handoverTicks
}

// ProbeOften reports whether any voter has just seen a stall. All voters then probe at the same higher rate, so
// that their measurements are comparable.
func (j *Judge) ProbeOften() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return !j.replica && (j.stalled() || j.anyPeer((*trivetpb.HealthReply).GetStalled))
}

// stalled reports a recent stall that has no known explanation.
func (j *Judge) stalled() bool {
	for _, l := range j.links {
		if l.stalls.latest() >= j.floor && !l.report.Slow && !l.report.Busy {
			return !j.busy()
		}
	}
	return false
}

func (j *Judge) busy() bool { return j.cpu.latest() >= j.floor }

func (j *Judge) anyPeer(says func(*trivetpb.HealthReply) bool) bool {
	for _, l := range j.links {
		if says(l.report) {
			return true
		}
	}
	return false
}

// Report returns the response to a probe.
func (j *Judge) Report() *trivetpb.HealthReply {
	j.mu.Lock()
	defer j.mu.Unlock()
	r := &trivetpb.HealthReply{
		OccasionalMicros: make([]int64, causes),
		PersistentMicros: slices.Max(j.persistent[:]).Microseconds(),
		PeakCpus:         j.peakCPUs,
		Serving:          j.unreadyTicks < electionTicks,
		Slow:             j.Verdict() != nil,
		Stalled:          j.stalled() && j.Verdict() == nil,
		Busy:             j.busy(),
		Overloaded:       j.overloaded(),
		HandedOver:       j.now < j.noHandoverUntil,
	}
	for cause, d := range j.occasional {
		r.OccasionalMicros[cause] = d.Microseconds()
	}
	return r
}

func micros(n int64) time.Duration { return time.Duration(n) * time.Microsecond }
