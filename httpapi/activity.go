package httpapi

import (
	"context"
	"encoding/json"
	"math"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// GET /v1/activity shows recent load without a monitoring system. Each member keeps ten minutes of two-second
// samples, aligned to the wall clock. The member that serves the request aggregates the samples of all members
// (activitysum.go), and derives events from them (activityevents.go).

const (
	activityStep = 2 * time.Second
	activityKept = 300 // the number of samples that a member keeps
	// maxActivities limits concurrent activity requests, because each one queries all members.
	maxActivities = 16
	// eventContext is how far before the requested interval samples are fetched, in order to detect events.
	eventContext = 20 * time.Second
)

// durationBounds are the upper bounds of the latency buckets, in seconds. A final bucket holds everything
// slower.
var durationBounds = []float64{.00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 60}

// activity holds this member's request counters and recent samples.
type activity struct {
	// writes and reads are latency histograms of short requests. errors counts all 5xx responses.
	writes, reads [17]atomic.Uint64
	errors        atomic.Uint64
	// batched counts the reads that shared the AwaitRead of another in their batch, which the Node counts only once.
	batched atomic.Uint64

	mu      sync.Mutex
	samples []*trivetpb.ActivitySample // each is immutable once added
}

// count records a request that has ended.
func (a *activity) count(c *call) {
	if c.status >= 500 {
		a.errors.Add(1)
	}
	if !c.short() {
		return
	}
	times := &a.writes
	if c.safe() || c.fresh { // c.fresh marks a POST that has read data, as the Go client's batches do
		times = &a.reads
	}
	took := c.took.Seconds()
	i, _ := slices.BinarySearch(durationBounds, took)
	times[i].Add(1)
}

// countBatch records the reads of a batch, unless they have failed with a problem.
func (a *activity) countBatch(reads int, p *trivetpb.Problem) {
	if p == nil && reads > 1 {
		a.batched.Add(uint64(reads - 1))
	}
}

// totals is a snapshot of the cumulative counters.
type totals struct {
	reads, writes, errors, evictions uint64
	readTimes, writeTimes            [17]uint64
}

func (a *activity) totals(s *raftnode.Stats, data *store.Store) (t totals) {
	t.reads = a.batched.Load()
	for _, n := range s.Reads {
		t.reads += n
	}
	t.writes, t.errors, t.evictions = s.ProposalsCommitted, a.errors.Load(), data.WorkStats().Evictions
	for i := range t.readTimes {
		t.readTimes[i], t.writeTimes[i] = a.reads[i].Load(), a.writes[i].Load()
	}
	return t
}

// recordActivity takes a sample at the end of each step, until the server stops.
func (s *Server) recordActivity() {
	stats := s.node.Stats()
	before := s.activity.totals(&stats, s.node.Store())
	var peers peerWatch
	replayEnd := stats.LastIndex // the log up to here was written before this member started
	for {
		now := time.Now()
		end := now.Truncate(activityStep).Add(activityStep)
		timer := time.NewTimer(end.Sub(now))
		select {
		case <-timer.C:
		case <-s.stopping:
			timer.Stop()
			return
		}
		heard, silent := peers.observe(s.life, s.node)
		if time.Since(end) > activityStep {
			continue // the process was paused, and does not know what held at the end of the step
		}
		replaying := stats.AppliedIndex < replayEnd
		stats = s.node.Stats()
		after := s.activity.totals(&stats, s.node.Store())
		sample := sampleOf(end, &before, &after, &stats, s.node.Store().Revision())
		if replaying {
			sample.Evictions = 0
		}
		if !stats.HasLeader || stats.AppliedIndex < replayEnd {
			sample.Revision = 0 // the cluster may be far ahead, and its older writes would seem to be new
		}
		sample.Heard, sample.Silent = heard, silent
		sample.AcceptsConnections = s.sampleConnLimit()
		s.activity.add(sample)
		s.judgeConnLimit()
		before = after
	}
}

func sampleOf(end time.Time, before, after *totals, stats *raftnode.Stats, revision uint64) *trivetpb.ActivitySample {
	sample := &trivetpb.ActivitySample{
		Time: uint64(end.UnixMilli()), Revision: revision, Leads: stats.Leading, Term: stats.Term,
		Leader: stats.Leader, Leaderless: !stats.HasLeader, HandedOver: stats.HandedOver,
		Reads: after.reads - before.reads, Writes: after.writes - before.writes, Errors: after.errors - before.errors,
		Evictions: after.evictions - before.evictions,
	}
	for i := range after.readTimes {
		sample.ReadTimes = append(sample.ReadTimes, after.readTimes[i]-before.readTimes[i])
		sample.WriteTimes = append(sample.WriteTimes, after.writeTimes[i]-before.writeTimes[i])
	}
	return sample
}

func (a *activity) add(sample *trivetpb.ActivitySample) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.samples) == activityKept {
		a.samples = append([]*trivetpb.ActivitySample(nil), a.samples[1:]...) // copy: callers of after may still read the old slice
	}
	a.samples = append(a.samples, sample)
}

// after returns the samples after a time in milliseconds.
func (a *activity) after(time uint64) []*trivetpb.ActivitySample {
	a.mu.Lock()
	defer a.mu.Unlock()
	i, _ := slices.BinarySearchFunc(a.samples, time, func(s *trivetpb.ActivitySample, t uint64) int {
		if s.Time <= t {
			return -1
		}
		return 1
	})
	return a.samples[i:len(a.samples):len(a.samples)]
}

// getActivity serves GET /v1/activity.
func (s *Server) getActivity(c *call) *trivetpb.Problem {
	since, _, p := c.query.Uint("since", 0, request.MaxNumber)
	if p != nil {
		return p
	}
	if !s.activities.Take(c.name(), 1) {
		return c.overloaded(refusedRequests, "too many concurrent activity requests")
	}
	defer s.activities.Release(c.name(), 1)
	doc, stored := s.activitySince(c.begin(), since), s.node.Store().Stats()
	doc.Stored = storedNow{stored.Quota(), stored.Bytes - stored.RetryBytes, stored.Leases, stored.Locks, stored.Sessions}
	body, err := json.Marshal(doc)
	if err != nil {
		return s.problemOf(err, false)
	}
	c.respond(http.StatusOK, media.JSON, append(body, '\n'))
	return nil
}

// activitySince aggregates all members' samples after a time in milliseconds.
func (s *Server) activitySince(ctx context.Context, since uint64) *activityDocument {
	// An event is a change from the preceding samples, so fetch those too.
	from := since - min(since, uint64(eventContext.Milliseconds()))
	// Omit the newest samples. A member may take its own up to a step late, and the client will not ask for
	// that time again.
	settled := uint64(time.Now().Add(-activityStep).UnixMilli())
	members := s.node.Activity(ctx, from)
	members[s.node.ID()] = s.activity.after(from)
	return sumUp(members, since, settled)
}

// quantile returns the q-quantile in milliseconds, interpolated linearly within its bucket, or nil if the
// histogram is empty.
func quantile(q float64, buckets []uint64) *float64 {
	all := uint64(0)
	for _, n := range buckets {
		all += n
	}
	if all == 0 {
		return nil
	}
	wanted, before := q*float64(all), 0.0
	for i, n := range buckets {
		if before += float64(n); before < wanted || n == 0 {
			continue
		}
		lower := 0.0
		if i > 0 {
			lower = durationBounds[i-1]
		}
		upper := lower // the last bucket has no upper bound
		if i < len(durationBounds) {
			upper = durationBounds[i]
		}
		share := 1 - (before-wanted)/float64(n)
		ms := math.Round((lower+(upper-lower)*share)*1e5) / 100
		return &ms
	}
	return nil
}
