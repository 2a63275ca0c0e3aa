package httpapi

import (
	"encoding/json"
	"math"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/raftnode"
	"trivet/trivetpb"
)

// What happened lately, for people without a monitoring system: GET /v1/activity. Each node keeps the last ten minutes of its own, in
// samples of two seconds that end at the same moments everywhere. The node that is asked adds up those of all (activitysum.go).

const (
	activityStep = 2 * time.Second
	activityKept = 300 // samples
	// maxActivities is how many requests are answered at the same time: each asks all members.
	maxActivities = 16
	// silentAfter is how long the leader has not heard of a member that is called silent. They speak every second.
	silentAfter = 4 * time.Second
	// eventContext is how far back a change is looked for.
	eventContext = 20 * time.Second
)

// durationBounds are the upper bounds of the buckets of request durations, in seconds. There is one more bucket, for all that took
// longer.
var durationBounds = []float64{.00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 60}

// activity records what this node does.
type activity struct {
	// durations counts requests for keys by how long they took: writes and reads. errors counts those of any kind with a status of
	// 500 or more.
	writes, reads [17]atomic.Uint64
	errors        atomic.Uint64

	mu      sync.Mutex
	samples []*trivetpb.ActivitySample // none is changed once it is here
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
	if c.safe() || c.fresh { // the Go client reads through batches
		times = &a.reads
	}
	took := c.took.Seconds()
	i, _ := slices.BinarySearch(durationBounds, took)
	times[i].Add(1)
}

// totals are counters as of one moment.
type totals struct {
	reads, writes, errors uint64
	readTimes, writeTimes [17]uint64
}

func (a *activity) totals(s *raftnode.Stats) (t totals) {
	for _, n := range s.Reads {
		t.reads += n
	}
	t.writes, t.errors = s.ProposalsCommitted, a.errors.Load()
	for i := range t.readTimes {
		t.readTimes[i], t.writeTimes[i] = a.reads[i].Load(), a.writes[i].Load()
	}
	return t
}

// recordActivity takes a sample at the end of each step, until the server stops.
func (s *Server) recordActivity() {
	stats := s.node.Stats()
	before := s.activity.totals(&stats)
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
		stats = s.node.Stats()
		after := s.activity.totals(&stats)
		sample := sampleOf(end, &before, &after, &stats, s.node.Store().Revision())
		sample.AcceptsConnections = s.sampleConnLimit()
		s.activity.add(sample)
		s.judgeConnLimit()
		before = after
	}
}

func sampleOf(end time.Time, before, after *totals, stats *raftnode.Stats, revision uint64) *trivetpb.ActivitySample {
	sample := &trivetpb.ActivitySample{
		Time: uint64(end.UnixMilli()), Revision: revision, Leads: stats.Leading, Term: stats.Term,
		Reads: after.reads - before.reads, Writes: after.writes - before.writes, Errors: after.errors - before.errors,
	}
	for i := range after.readTimes {
		sample.ReadTimes = append(sample.ReadTimes, after.readTimes[i]-before.readTimes[i])
		sample.WriteTimes = append(sample.WriteTimes, after.writeTimes[i]-before.writeTimes[i])
	}
	for _, p := range stats.Peers {
		if p.LastContact > silentAfter {
			sample.Silent = append(sample.Silent, p.ID)
		}
	}
	return sample
}

func (a *activity) add(sample *trivetpb.ActivitySample) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.samples) == activityKept {
		a.samples = append([]*trivetpb.ActivitySample(nil), a.samples[1:]...) // what was returned may still be read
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
	// What came shortly before says what is an event now.
	from := since - min(since, uint64(eventContext.Milliseconds()))
	members := map[string][]*trivetpb.ActivitySample{}
	if node, ok := s.node.(activityNode); ok {
		members = node.Activity(c.begin(), from)
	}
	members[s.node.ID()] = s.activity.after(from)
	// A sample that another node has not taken yet would be missing for good.
	settled := uint64(time.Now().Add(-activityStep / 2).UnixMilli())
	doc, stored := sumUp(members, since, settled), s.node.Store().Stats()
	doc.Stored = storedNow{stored.Quota(), stored.Bytes, stored.Leases, stored.Locks, stored.Sessions}
	body, err := json.Marshal(doc)
	if err != nil {
		return s.problemOf(err, false)
	}
	c.answer(http.StatusOK, media.JSON, append(body, '\n'))
	return nil
}

// quantile returns the duration in milliseconds that a part q of the requests did not exceed, by linear interpolation within its
// bucket; nil if there were none.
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
		least := 0.0
		if i > 0 {
			least = durationBounds[i-1]
		}
		most := least // of the last bucket only the lower bound is known
		if i < len(durationBounds) {
			most = durationBounds[i]
		}
		share := 1 - (before-wanted)/float64(n)
		ms := math.Round((least+(most-least)*share)*1e5) / 100
		return &ms
	}
	return nil
}
