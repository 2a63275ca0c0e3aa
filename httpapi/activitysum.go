package httpapi

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"trivet/trivetpb"
)

// activityDocument is the answer to GET /v1/activity. All lists of numbers have an element for each element of T; it is null if
// nothing is known of that time.
type activityDocument struct {
	// StepMS is the time between two elements, in milliseconds.
	StepMS int64 `json:"step_ms"`
	// T is the end of each step, in milliseconds since 1970.
	T   []uint64       `json:"t"`
	All activitySeries `json:"all"`
	// Nodes has the nodes that have answered, by id.
	Nodes  map[string]nodeSeries `json:"nodes"`
	Stored storedNow             `json:"stored"`
	Events []activityEvent       `json:"events"`
}

// activitySeries has rates a second, and durations in milliseconds.
type activitySeries struct {
	Reads    []*float64 `json:"reads"`
	Writes   []*float64 `json:"writes"`
	Errors   []*float64 `json:"errors"`
	ReadP50  []*float64 `json:"read_p50"`
	ReadP99  []*float64 `json:"read_p99"`
	WriteP50 []*float64 `json:"write_p50"`
	WriteP99 []*float64 `json:"write_p99"`
	Revision []*uint64  `json:"revision"`
}

// storedNow is what the node that was asked has now.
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

// activityEvent is something that happened to a node: "leads", it became the leader; "gone", the leader has not heard of it any more;
// "back", it has again.
type activityEvent struct {
	T    uint64 `json:"t"`
	Kind string `json:"kind"`
	Node string `json:"node"`
	Term uint64 `json:"term,omitempty"`
}

// sumUp adds up the samples of all nodes, from after since up to the time settled. Earlier samples say what is an event.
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
	none := []*float64{} // and not null
	doc.All = activitySeries{none, none, none, none, none, none, none, []*uint64{}}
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

// add appends the sums of one time.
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
	a.Revision = append(a.Revision, &sum.Revision)
}

// eventsIn derives from the samples of the leaders who came and went. The samples of a leader that died are gone with it: that there
// was an earlier one is known from the terms that the others saw.
func eventsIn(all []uint64, times map[uint64]map[string]*trivetpb.ActivitySample) (events []activityEvent) {
	term, earliest := uint64(0), uint64(math.MaxUint64) // the newest leader's term, and the lowest that was seen
	silent := map[string]bool{}
	// Nodes that had no term yet. If one of them leads later, it has taken over; about other leaders a node that joins says nothing.
	began := map[string]bool{}
	for i, t := range all {
		now := leaderIn(times[t])
		for id, s := range times[t] {
			if s.Term > 0 {
				earliest = min(earliest, s.Term)
			} else {
				began[id] = true
			}
		}
		if now == "" {
			continue
		}
		s := times[t][now]
		if s.Term > term {
			if s.Term > earliest || began[now] {
				events = append(events, activityEvent{T: t, Kind: "leads", Node: now, Term: s.Term})
			}
			term = s.Term
		}
		quiet := map[string]bool{}
		for _, id := range s.Silent {
			quiet[id] = true
		}
		if i > 0 { // what the first sample says may be older
			for _, id := range slices.Sorted(maps.Keys(quiet)) {
				if !silent[id] {
					events = append(events, activityEvent{T: t, Kind: "gone", Node: id})
				}
			}
			for _, id := range slices.Sorted(maps.Keys(silent)) {
				if !quiet[id] {
					events = append(events, activityEvent{T: t, Kind: "back", Node: id})
				}
			}
		}
		silent = quiet
	}
	return events
}

// leaderIn returns who led, by the newest term; "" if nobody did.
func leaderIn(samples map[string]*trivetpb.ActivitySample) string {
	leaders := slices.DeleteFunc(slices.Collect(maps.Keys(samples)), func(id string) bool { return !samples[id].Leads })
	if len(leaders) == 0 {
		return ""
	}
	return slices.MaxFunc(leaders, func(a, b string) int { return cmp.Compare(samples[a].Term, samples[b].Term) })
}
