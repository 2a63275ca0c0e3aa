package health

import (
	"slices"
	"time"

	"trivet/internal/trivetpb"
)

// Slow commits do not show whether the leader's network is at fault: all disks may be slow, or all links. So
// the leader runs a trial: it times how long it takes to send one tick's worth of its log to a quorum. If that
// is slow too, the other voters send the same amount to each other. A leader that is much slower than they are
// in two consecutive trials declines leadership.

const (
	// A trial's padding exceeds the usual MTU of 1,500 bytes, and is small enough to hold in memory.
	minTrialBytes, maxTrialBytes = 2 << 10, 4 << 20
	// trialTimeoutTicks is the timeout of a trial. A trial that reaches it counts as late.
	trialTimeoutTicks = 2
	// trialPauseTicks is the pause after a timely trial, and between the trials of a member that has a Link
	// verdict. A trial sends one tick's worth of the log, so trials at this interval add about a sixteenth to
	// the log's traffic.
	trialPauseTicks = 16
	// trialsToLose is the number of consecutive trials that a leader must lose, so that one unlucky trial does
	// not decide.
	trialsToLose = 2
	// trialsToPass is the number of consecutive timely trials that lift a Link verdict. A single trial in less
	// than half the allowed time lifts it too.
	trialsToPass = 4
	// backlogTicks is how many ticks' worth of writes must be pending before the leader suspects its links.
	backlogTicks = 2
)

// Trial asks the caller to send a probe with Bytes of padding to every other voter but Except, and to
// measure how long it takes until Responses of them have responded.
type Trial struct {
	Bytes, Responses int
	Except           string
	Timeout          time.Duration

	id uint64
	// rateLimit is how long the leader takes to append Bytes to its log, at its recent write rate.
	rateLimit time.Duration
}

// trials holds a member's state in link trials, as the leader that requests them and as a voter that repeats
// them.
type trials struct {
	term   uint64 // the term that this member leads, or 0
	leader string
	// appended holds State.AppendedBytes of the recent ticks, newest first.
	appended [memoryTicks]uint64
	// backlog records a delay of one tick for each tick in which the leader had a backlog of writes. backlogged
	// counts the consecutive ticks with a backlog.
	backlog    series
	backlogged int
	// bytesPerTick is the leader's recent write rate.
	bytesPerTick uint64

	next int // the tick from which this member may begin another trial
	// request asks the other voters to repeat a trial that was late on the leader. It expires when Judge.now
	// reaches next.
	request *trivetpb.LinkTrial
	took    time.Duration // the leader's own time in the requested trial, capped at Trial.rateLimit
	lost    int
	// result is this member's time in the latest trial that it repeated for the leader.
	result *trivetpb.LinkTrial

	// unfit is the Link verdict. It is set once trialsToLose trials are lost, and cleared when trials of the
	// same size (unfitBytes) pass or the member becomes a replica.
	unfit      *Verdict
	unfitBytes int
	passed     int
}

// late returns the longest acceptable duration of a trial or a round trip. Beyond it, a leader can hardly renew
// its lease.
func (j *Judge) late() time.Duration { return j.tick * 3 / 5 }

// NextTrial returns a measurement to make, if one is due. The caller passes its result to Tried before it
// calls NextTrial again, and begins at most one per tick.
func (j *Judge) NextTrial() (trial Trial, due bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	t := &j.trials
	if j.replica || len(j.links) < j.quorum {
		return Trial{}, false
	}
	trial = Trial{Responses: j.quorum - 1, Timeout: trialTimeoutTicks * j.tick}
	if l := j.links[t.leader]; l != nil && l.report.TrialRequest != nil && l.report.TrialRequest.Id != t.result.GetId() {
		trial.id, trial.Bytes, trial.Except = l.report.TrialRequest.Id, int(min(l.report.TrialRequest.Bytes, maxTrialBytes)), t.leader
		return trial, true
	}
	switch {
	case j.now < t.next || t.request != nil:
		return Trial{}, false
	case t.unfit != nil:
		trial.Bytes = t.unfitBytes
	case t.term != 0 && (t.backlog.persistent() > 0 || j.distant()):
		trial.id = t.term<<32 | uint64(uint32(j.now))
		trial.Bytes = int(min(max(t.bytesPerTick, minTrialBytes), maxTrialBytes))
		trial.rateLimit = j.tick * time.Duration(trial.Bytes) / time.Duration(max(t.bytesPerTick, 1))
	default:
		return Trial{}, false
	}
	return trial, true
}

// distant reports whether even small probes of a healthy quorum are late.
func (j *Judge) distant() bool {
	return j.quorumRoundTrip() >= j.late() && len(j.healthyPeers(j.late(), "")) >= j.quorum
}

// Tried records how long a trial took, or its timeout.
func (j *Judge) Tried(trial Trial, took time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	t := &j.trials
	switch {
	case trial.Except != "":
		t.result = &trivetpb.LinkTrial{Id: trial.id, Bytes: uint64(trial.Bytes), Micros: took.Microseconds()}
	case t.unfit != nil:
		if t.passed++; took >= j.late() {
			t.passed = 0
		}
		if t.next = j.now + trialPauseTicks; took < j.late()/2 || t.passed == trialsToPass {
			t.unfit, t.passed = nil, 0
		} else {
			j.stillSlow()
		}
	case took < max(j.late(), ratio*j.occasional[CPU]): // timely, or explained by waits for a CPU, which the measurement includes
		t.lost, t.next = 0, j.now+trialPauseTicks
	default:
		// Cap the leader's time at rateLimit: on a saturated link, its trial also waits behind entries, whereas
		// the followers' trials do not.
		t.took, t.next = min(took, trial.rateLimit), j.now+windowTicks
		t.request = &trivetpb.LinkTrial{Id: trial.id, Bytes: uint64(trial.Bytes)}
	}
}

// measureBacklog records whether the leader has a backlog of writes, and its recent write rate.
func (j *Judge) measureBacklog(s State) {
	t := &j.trials
	copy(t.appended[1:], t.appended[:])
	t.appended[0] = s.AppendedBytes
	if t.backlogged++; s.LeadsTerm != 0 && s.PendingBytes > s.AppendedBytes-t.appended[backlogTicks] {
		t.backlog.observe(j.tick)
	} else {
		t.backlogged = 0
	}
	t.backlog.tick()
	// Extend the window during a backlog, so that it includes a large entry for as long as that is in flight.
	window := min(max(t.backlogged+backlogTicks+1, windowTicks), memoryTicks-1)
	t.bytesPerTick = (s.AppendedBytes - t.appended[window]) / uint64(window)
	// Add the leader's traffic to replicas, which a trial among the voters would otherwise leave out.
	t.bytesPerTick += t.bytesPerTick * uint64(s.Replicas) / uint64(max(s.Voters-1, 1))
}

// judgeTrial compares the leader's trial with those that the other voters have reported.
func (j *Judge) judgeTrial(s State) {
	t := &j.trials
	j.measureBacklog(s)
	if t.term, t.leader = s.LeadsTerm, s.Leader; s.Replica {
		t.unfit = nil
	}
	if t.term == 0 {
		t.request = nil
	}
	if t.term == 0 && t.leader != "" { // keep the count while there is no leader: a leader on a slow link may lose its lease and be reelected
		t.lost = 0
	}
	if t.request == nil {
		return
	}
	var theirs []time.Duration
	for _, l := range j.links {
		// Count followers that are unready or behind too, because the leader's links may be the cause.
		if r := l.report; r.TrialResult.GetId() == t.request.Id && !r.DeclinesLeadership {
			theirs = append(theirs, micros(r.TrialResult.Micros))
		}
	}
	slices.Sort(theirs)
	switch {
	case len(theirs) >= j.quorum && t.took >= ratio*theirs[j.quorum-1]:
		if t.lost, t.next = t.lost+1, j.now; t.lost == trialsToLose {
			t.unfit, t.unfitBytes = &Verdict{Link, t.took, theirs[j.quorum-1]}, int(t.request.Bytes)
			t.lost, t.next = 0, j.now+trialPauseTicks
		}
		t.request = nil
	case j.now >= t.next:
		t.request, t.lost, t.next = nil, 0, j.now+windowTicks
	}
}

// mayLead reports whether a voter would accept leadership.
func mayLead(r *trivetpb.HealthReply) bool { return !r.Slow && !r.DeclinesLeadership }

// unfit returns the member's Link verdict, if it has one and the other voters except lostLeader can form a
// quorum and provide a leader. Otherwise it returns nil.
func (j *Judge) unfit(lostLeader string) *Verdict {
	able, successor := 0, false
	for id, l := range j.links {
		if id != lostLeader && !l.report.DeclinesLeadership && (l.report.Serving || j.trials.term != 0) {
			able, successor = able+1, successor || mayLead(l.report)
		}
	}
	if able < j.quorum || !successor {
		return nil
	}
	return j.trials.unfit
}
