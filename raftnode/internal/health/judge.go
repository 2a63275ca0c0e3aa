package health

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/trivetpb"
)

const (
	// ratio is how many times longer than its peers' delay a member's delay must be to count as slow.
	ratio = 4
	// confirmTicks is how long a delay must persist before a verdict. That gives the peers' reports time to
	// show a slowdown that affects them too.
	confirmTicks = 3
	// During a snapshot, a verdict takes snapshotTicks instead of confirmTicks, or severeSnapshotTicks if the
	// delay is at least severeTicks long. With such a delay, requests begin to time out.
	snapshotTicks, severeSnapshotTicks, severeTicks = 60, 20, 2
	// A verdict remains for minHoldTicks after the delay has ended, because a member may look healthy only
	// while it has no clients. That time doubles at each relapse, up to maxHoldTicks.
	minHoldTicks, maxHoldTicks = 40, 640
	// electionTicks is how long a member may be unready, as during an election, and still count as serving.
	electionTicks = 4
	// peakTicks is how long the highest CPU usage is remembered.
	peakTicks = 2400
	// assumedCPUs is how many CPUs a member is taken to have within its limit, even if it has not used them. A
	// higher limit proves nothing, because other programs may share those CPUs.
	assumedCPUs = 1
	// minFloor is the shortest delay that matters to clients, however close the members are.
	minFloor = 50 * time.Millisecond
)

// Verdict says why a member is slow.
type Verdict struct {
	Cause Cause
	// Delay is the member's persistent delay. Peers is the delay that a quorum of other voters sees only
	// occasionally (see series).
	Delay, Peers time.Duration
}

// CauseName returns "cpu", "disk", "network", "lag" or "link", or "" if v is nil.
func (v *Verdict) CauseName() string {
	if v == nil {
		return ""
	}
	return [...]string{CPU: "cpu", Disk: "disk", Network: "network", Lag: "lag", Link: "link"}[v.Cause]
}

func (v *Verdict) String() string {
	if v.Cause == Lag {
		return fmt.Sprintf("it applied entries %v later than a quorum", v.Delay)
	}
	what := [...]string{
		CPU: "it waited for a CPU for", Disk: "its disk writes took", Network: "its network stalled for", Link: "sending to a quorum took",
	}
	return fmt.Sprintf("%s %v, against %v on other members", what[v.Cause], v.Delay.Round(time.Millisecond), v.Peers.Round(100*time.Microsecond))
}

// State is the member's situation during a tick.
type State struct {
	// Voters and Replicas count the members of each role, including this member.
	Voters, Replicas int
	Replica          bool
	// Leader is the leader's ID, if one is known. LeadsTerm is the term that this member leads, or 0.
	Leader    string
	LeadsTerm uint64
	// Ready is the member's readiness, without regard to Judge.Verdict and Judge.Behind.
	Ready        bool
	Snapshotting bool
	// CPUs is the process's CPU time divided by the elapsed time; 0 if unknown.
	CPUs float64
	// CPULimit is how many CPUs the process may use; 0 if unknown.
	CPULimit float64
	// Applied is the index of the last applied entry, and Stored that of the last one in the log.
	Applied, Stored uint64
	// AppendedBytes is the total ever appended to the log. PendingBytes is the size of the writes that await a
	// result.
	AppendedBytes, PendingBytes uint64
}

// Judge holds one member's measurements and verdict. It is safe for concurrent use.
type Judge struct {
	// tick is the length of a tick. floor is the shortest stall of a link that counts as a delay, and the
	// shortest wait for a CPU that makes the member busy. It also caps localFloor.
	tick, floor     time.Duration
	verdict, behind atomic.Pointer[Verdict] // the results of Verdict and Behind; written under mu
	lagging         atomic.Bool             // set if the member trailed the quorum at the last tick, with or without a verdict

	mu            sync.Mutex
	cpu, disk     series
	diskUnexcused series // disk delays, excluding the ticks during and just after snapshots
	// localFloor is the shortest CPU or disk delay that counts. It rises with the round trip to a quorum, which
	// every commit takes anyway.
	localFloor               time.Duration
	lag                      lag
	trials                   trials
	links                    map[string]*link // the other voters that have reported recently, by ID
	cpus, peakCPUs, idleCPUs float64          // CPUs in use now, at the recent peak, and assumed to be available
	quorum                   int
	replica                  bool
	// persistent and occasional are this member's delays at the last tick.
	persistent, occasional [causes]time.Duration
	rare                   time.Duration // this member's rare disk delay at the last tick
	// These count the consecutive ticks without a log write, without readiness, and in which compare returned a
	// verdict, respectively.
	diskIdleTicks, unreadyTicks, slowTicks int

	now                                                       int // the current tick; the following fields are in ticks too
	hold                                                      int
	heldUntil, excusedUntil, noHandoverUntil, overloadedUntil int
}

// New returns a Judge for ticks of this length.
func New(tick time.Duration) *Judge {
	return &Judge{tick: tick, floor: tick / 5, localFloor: tick / 5, links: map[string]*link{}, unreadyTicks: electionTicks}
}

// Verdict returns why the member's CPU, disk or network is slow, or nil if none is. It does not block.
func (j *Judge) Verdict() *Verdict { return j.verdict.Load() }

// Tick ends the current tick, and updates the verdicts from its measurements.
func (j *Judge) Tick(s State) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.now++
	j.quorum, j.replica = s.Voters/2+1, s.Replica
	j.localFloor = min(max(minFloor, j.quorumRoundTrip()), j.floor)
	if s.Snapshotting {
		j.excusedUntil = j.now + windowTicks
	}
	diskRecovered := j.disk.current < j.localFloor
	j.closeTick()
	j.persistent, j.occasional = j.delays((*series).persistent), j.delays((*series).occasional)
	j.rare = j.disk.rare()
	j.cpus += (s.CPUs - j.cpus) / 3
	j.peakCPUs = max(j.cpus, j.peakCPUs*(1-1.0/peakTicks))
	j.idleCPUs = min(cmp.Or(s.CPULimit, assumedCPUs), assumedCPUs)
	if j.unreadyTicks++; s.Ready {
		j.unreadyTicks = 0
	}
	j.judgeTrial(s)
	j.judgeDelays(diskRecovered)
	j.judgeLag(s)
}

// judgeDelays sets, extends or lifts the verdict that Verdict returns.
func (j *Judge) judgeDelays(diskRecovered bool) {
	held, found := j.Verdict(), j.compare()
	if j.slowTicks++; found == nil {
		j.slowTicks = 0
	} else if found.Cause == Disk && diskRecovered {
		found = nil // the disk is fast again, although past stalls still dominate the series
	}
	switch {
	case held != nil && found != nil:
		j.heldUntil = j.now + j.hold
		j.verdict.Store(found)
		j.stillSlow()
	case held != nil:
		if len(j.healthyPeers(held.Delay, "")) < j.quorum {
			j.hold /= 2 // lifted because the quorum needs this member, so the next verdict is not a relapse
			j.verdict.Store(nil)
		} else if j.now >= j.heldUntil {
			j.verdict.Store(nil)
		}
	case found == nil:
	case j.slowTicks >= snapshotTicks, j.slowTicks >= confirmTicks && j.now > j.excusedUntil,
		j.slowTicks >= severeSnapshotTicks && found.Delay >= severeTicks*j.tick:
		if j.now > j.heldUntil+maxHoldTicks {
			j.hold = 0
		}
		j.hold = min(max(2*j.hold, minHoldTicks), maxHoldTicks)
		j.heldUntil = j.now + j.hold
		j.verdict.Store(found)
	}
}

// compare returns a verdict if a delay that is usual on this member far exceeds what a quorum sees even
// occasionally, and otherwise nil.
func (j *Judge) compare() *Verdict {
	for cause := range causes {
		if v := j.compareWithPeers(cause, j.persistent[cause], int(cause)); v != nil {
			return v
		}
	}
	return j.compareWithPeers(Disk, j.diskUnexcused.recurring(), rareDisk)
}

// compareWithPeers returns a verdict if a delay far exceeds the same delay on a quorum of healthy peers, and
// otherwise nil. index selects that delay in HealthReply.OccasionalMicros.
func (j *Judge) compareWithPeers(cause Cause, delay time.Duration, index int) *Verdict {
	if delay < j.localFloor || cause == Network && delay < j.floor {
		return nil
	}
	var theirs []time.Duration
	peakCPUs := 0.0
	for _, r := range j.healthyPeers(delay, "") {
		if index < len(r.OccasionalMicros) {
			theirs, peakCPUs = append(theirs, micros(r.OccasionalMicros[index])), max(peakCPUs, r.PeakCpus)
		}
	}
	slices.Sort(theirs)
	switch {
	case len(theirs) < j.quorum || delay < ratio*theirs[j.quorum-1]:
	case cause == CPU && 3*j.cpus >= peakCPUs: // the member is overloaded rather than starved, and its successor would be too
	case cause != CPU && delay < ratio*j.occasional[CPU]: // the delay may be explained by waits for a CPU, which the measurement includes
	case j.replica && (cause == Network || cause == CPU && j.cpus >= minWorkingCPUs):
		// Replicas may all share a link, or have smaller machines than the voters. They are judged by whether
		// they keep up with the log instead (lag.go).
	default:
		return &Verdict{cause, delay, theirs[j.quorum-1]}
	}
	return nil
}

// healthyPeers returns the reports of the other voters that are serving, are not slow, and have a persistent
// delay that is negligible or far below the given one. It skips the voter whose ID is except.
func (j *Judge) healthyPeers(delay time.Duration, except string) (reports []*trivetpb.HealthReply) {
	for id, l := range j.links {
		if r := l.report; id != except && r.Serving && !r.Slow && micros(r.PersistentMicros) < max(j.localFloor, delay/ratio) {
			reports = append(reports, r)
		}
	}
	return reports
}

// Serving reports whether another voter has recently reported that it is serving.
func (j *Judge) Serving(id string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	l := j.links[id]
	return l != nil && l.report.Serving
}

// ProbeOften reports whether any voter has just seen a stall. All voters then probe at the same higher rate, so
// that their measurements are comparable.
func (j *Judge) ProbeOften() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return !j.replica && (j.stalled() || j.anyPeer((*trivetpb.HealthReply).GetStalled))
}

// stalled reports whether a link has recently stalled, without a slow or busy member at either end to explain
// it.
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
	persistent := slices.Max(j.persistent[:])
	if behind := j.Behind(); behind != nil {
		persistent = max(persistent, behind.Delay)
	}
	r := &trivetpb.HealthReply{
		OccasionalMicros:   make([]int64, rareDisk+1),
		PersistentMicros:   persistent.Microseconds(),
		PeakCpus:           max(j.peakCPUs, j.idleCPUs),
		Serving:            j.unreadyTicks < electionTicks,
		Slow:               j.Verdict() != nil || j.Behind() != nil,
		Stalled:            j.stalled() && j.Verdict() == nil,
		Busy:               j.busy(),
		Overloaded:         j.overloaded(),
		HandedOver:         j.now < j.noHandoverUntil,
		DeclinesLeadership: j.unfit("") != nil,
		TrialRequest:       j.trials.request,
		TrialResult:        j.trials.result,
	}
	r.OccasionalMicros[rareDisk] = j.rare.Microseconds()
	for cause, d := range j.occasional {
		r.OccasionalMicros[cause] = d.Microseconds()
	}
	return r
}

func micros(n int64) time.Duration { return time.Duration(n) * time.Microsecond }
