package httpapi

import (
	"maps"
	"slices"

	"trivet/internal/trivetpb"
)

// activityDocument is the response to GET /v1/activity. Every series is parallel to T, with null for a missing
// sample.
type activityDocument struct {
	// StepMS is the time between two elements, in milliseconds.
	StepMS int64 `json:"step_ms"`
	// T is the end of each step, in milliseconds since 1970.
	T   []uint64       `json:"t"`
	All activitySeries `json:"all"`
	// Nodes holds the series of the members that responded, by member ID.
	Nodes  map[string]nodeSeries `json:"nodes"`
	Stored storedNow             `json:"stored"`
	Events []activityEvent       `json:"events"`
}

// activitySeries holds rates per second and latencies in milliseconds.
type activitySeries struct {
	Reads     []*float64 `json:"reads"`
	Writes    []*float64 `json:"writes"`
	Errors    []*float64 `json:"errors"`
	Evictions []*float64 `json:"evictions"`
	ReadP50   []*float64 `json:"read_p50"`
	ReadP99   []*float64 `json:"read_p99"`
	WriteP50  []*float64 `json:"write_p50"`
	WriteP99  []*float64 `json:"write_p99"`
	Revision  []*uint64  `json:"revision"`
}

// storedNow is the current usage on the responding member.
type storedNow struct {
	QuotaBytes uint64 `json:"quota_bytes"` // 0 for none
	DataBytes  uint64 `json:"data_bytes"`
	Leases     uint64 `json:"leases"`
	Locks      uint64 `json:"locks"`
	Sessions   uint64 `json:"sessions"`
}

type nodeSeries struct {
	Reads  []*float64 `json:"reads"`
	Writes []*float64 `json:"writes"`
}

// sumUp aggregates all members' samples in the interval (since, settled]. Earlier samples serve only to detect
// events.
func sumUp(members map[string][]*trivetpb.ActivitySample, since, settled uint64) *activityDocument {
	doc := &activityDocument{StepMS: activityStep.Milliseconds(), T: []uint64{}, Nodes: map[string]nodeSeries{}, Events: []activityEvent{}}
	times := map[uint64]map[string]*trivetpb.ActivitySample{}
	for id, samples := range members {
		for _, s := range samples {
			if s.Time > settled {
				continue
			}
			if times[s.Time] == nil {
				times[s.Time] = map[string]*trivetpb.ActivitySample{}
			}
			times[s.Time][id] = s
		}
	}
	all := slices.Sorted(maps.Keys(times))
	begin, _ := slices.BinarySearch(all, since+1)
	doc.T = append(doc.T, all[begin:]...)
	ids := slices.Sorted(maps.Keys(members))
	none := []*float64{} // encodes as [], not null
	doc.All = activitySeries{none, none, none, none, none, none, none, none, []*uint64{}}
	for _, t := range doc.T {
		doc.All.add(times[t])
	}
	for _, id := range ids {
		n := nodeSeries{none, none}
		for _, t := range doc.T {
			var reads, writes *float64
			if s := times[t][id]; s != nil {
				reads, writes = perSecond(s.Reads), perSecond(s.Writes)
			}
			n.Reads, n.Writes = append(n.Reads, reads), append(n.Writes, writes)
		}
		doc.Nodes[id] = n
	}
	for _, e := range eventsIn(all, times) {
		if e.T > since {
			doc.Events = append(doc.Events, e)
		}
	}
	return doc
}

func perSecond(count uint64) *float64 {
	rate := float64(count) / activityStep.Seconds()
	return &rate
}

// add appends the aggregate of one step's samples.
func (a *activitySeries) add(samples map[string]*trivetpb.ActivitySample) {
	var sum trivetpb.ActivitySample
	readTimes, writeTimes := make([]uint64, len(durationBounds)+1), make([]uint64, len(durationBounds)+1)
	for _, s := range samples {
		sum.Reads, sum.Writes, sum.Errors = sum.Reads+s.Reads, sum.Writes+s.Writes, sum.Errors+s.Errors
		sum.Revision = max(sum.Revision, s.Revision)
		for i := range min(len(readTimes), len(s.ReadTimes), len(s.WriteTimes)) { // another version may have other buckets
			readTimes[i] += s.ReadTimes[i]
			writeTimes[i] += s.WriteTimes[i]
		}
	}
	a.Reads, a.Writes, a.Errors = append(a.Reads, perSecond(sum.Reads)), append(a.Writes, perSecond(sum.Writes)), append(a.Errors, perSecond(sum.Errors))
	a.ReadP50, a.ReadP99 = append(a.ReadP50, quantile(.5, readTimes)), append(a.ReadP99, quantile(.99, readTimes))
	a.WriteP50, a.WriteP99 = append(a.WriteP50, quantile(.5, writeTimes)), append(a.WriteP99, quantile(.99, writeTimes))
	var revision *uint64
	if sum.Revision != 0 { // 0 means that no member knew it
		revision = &sum.Revision
	}
	a.Revision, a.Evictions = append(a.Revision, revision), append(a.Evictions, perSecond(evictionsIn(samples)))
}

// evictionsIn returns the evictions of one step. Every member counts the same ones, but a member that catches up
// counts them late, so the leader's count is used if it is known, and otherwise the lowest.
func evictionsIn(samples stepSamples) uint64 {
	var counts []uint64
	for _, s := range samples {
		if s.Leads {
			return s.Evictions
		}
		counts = append(counts, s.Evictions)
	}
	return slices.Min(counts)
}
