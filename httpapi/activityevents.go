package httpapi

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"trivet/internal/trivetpb"
)

// Every member records in its samples which other members it can reach, and which leader it knows. A member that is
// down or has restarted has no samples, so events rest on what the others witnessed.

// silentAfterProbes is how many probes in a row a member must miss to be reported as silent. Unlike a duration, a
// count does not grow while the witness itself is paused.
const silentAfterProbes = 3

// peerWatch is a member's view of the others. It belongs to recordActivity.
type peerWatch struct {
	probedAt time.Time
	missed   map[string]int
}

// observe probes the other members. One that has missed only a few probes is in neither result.
func (w *peerWatch) observe(ctx context.Context, node Node) (heard, silent []string) {
	since := w.probedAt
	w.probedAt = time.Now()
	if since.IsZero() {
		since = w.probedAt // members that start together refuse each other's first connections
	}
	missed := map[string]int{}
	for id, probe := range node.Probe(ctx, since) {
		if !probe.Responded {
			missed[id] = w.missed[id] + 1
		}
		// A refusal between two probes is a failure, unless it is the end of one that earlier samples have recorded.
		if probe.Refused && (!probe.Responded || w.missed[id] < 2) || missed[id] >= silentAfterProbes {
			silent = append(silent, id)
		} else if probe.Responded {
			heard = append(heard, id)
		}
	}
	w.missed = missed
	return heard, silent
}

// activityEvent is a change in the cluster: "leads" (a member became leader), "gone" (the others lost contact with
// it), "back" (they have contact with it again) or "leaderless" (no member knew a leader).
type activityEvent struct {
	T    uint64 `json:"t"`
	Kind string `json:"kind"`
	Node string `json:"node"`
	Term uint64 `json:"term,omitempty"`
	// Cause is how a leader took over: "election", "reelection" or "transfer". It is empty if that is unknown.
	Cause string `json:"cause,omitempty"`
}

// stepSamples holds the samples of one step, by member ID.
type stepSamples = map[string]*trivetpb.ActivitySample

// eventsIn derives events from the samples at the given times, which are in ascending order.
func eventsIn(all []uint64, times map[uint64]stepSamples) (events []activityEvent) {
	reachable := map[string]bool{}
	leaders := leaderHistory{earliestTerm: math.MaxUint64, began: map[string]bool{}}
	for _, t := range all {
		verdicts := reachability(times[t])
		for _, id := range slices.Sorted(maps.Keys(verdicts)) {
			// The first verdict on a member is no event, because that state may have begun earlier.
			if was, known := reachable[id]; known && was != verdicts[id] {
				kind := "back"
				if was {
					kind = "gone"
				}
				events = append(events, activityEvent{T: t, Kind: kind, Node: id})
			}
			reachable[id] = verdicts[id]
		}
		if event, ok := leaders.advance(times[t]); ok {
			event.T = t
			events = append(events, event)
		}
	}
	return events
}

// reachability returns whether most witnesses could reach each member, and omits a member if they are evenly
// split. If any member knows a leader, those that know none are no witnesses, so members that are cut off cannot
// blame the others, however many replicas are among them.
func reachability(samples stepSamples) map[string]bool {
	led := false
	for _, s := range samples {
		led = led || s.Leads || s.Leader != ""
	}
	votes := map[string]int{}
	for _, s := range samples {
		if led && s.Leaderless {
			continue
		}
		for _, id := range s.Heard {
			votes[id]++
		}
		for _, id := range s.Silent {
			votes[id]--
		}
	}
	for id, s := range samples {
		if _, mentioned := votes[id]; !mentioned && s.Leads {
			votes[id] = 1
		}
	}
	verdicts := map[string]bool{}
	for id, n := range votes {
		if n != 0 {
			verdicts[id] = n > 0
		}
	}
	return verdicts
}

// leaderHistory follows the leadership from step to step.
type leaderHistory struct {
	// leader and term are the newest seen.
	leader string
	term   uint64
	// earliestTerm is the lowest nonzero term seen. Its leader may have been elected before the first sample, unless
	// it is in began, which holds the members that were seen at term 0.
	earliestTerm uint64
	began        map[string]bool
	// outage is set if the latest step had no leader.
	outage bool
}

// advance takes the samples of the next step, and returns the change that they show, if any.
func (h *leaderHistory) advance(samples stepSamples) (activityEvent, bool) {
	now, leaderless := activityEvent{Kind: "leads"}, true
	for id, s := range samples {
		if s.Term > 0 {
			h.earliestTerm = min(h.earliestTerm, s.Term)
		} else {
			h.began[id] = true
		}
		leaderless = leaderless && s.Leaderless
		leader := s.Leader
		if s.Leads {
			leader = id
		}
		if leader != "" && s.Term > now.Term {
			now.Node, now.Term = leader, s.Term
		}
	}
	if leaderless {
		begins := !h.outage && h.leader != ""
		h.outage = true
		return activityEvent{Kind: "leaderless"}, begins
	}
	if now.Term < h.term || now.Node == "" || now.Term == h.term && !h.outage {
		return activityEvent{}, false
	}
	own := samples[now.Node]
	if own != nil && !own.Leads && own.Term <= now.Term {
		return activityEvent{}, false // the leader took its sample before it won, and its next one has the cause
	}
	switch {
	case now.Node == h.leader:
		now.Cause = "reelection"
	case own.GetHandedOver():
		now.Cause = "transfer"
	case own.GetLeads() && h.leader != "":
		now.Cause = "election"
	}
	isNew := h.outage || now.Term > h.earliestTerm || h.began[now.Node]
	h.leader, h.term, h.outage = now.Node, now.Term, false
	return now, isNew
}
