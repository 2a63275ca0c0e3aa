package kube

import (
	"fmt"
	"slices"
)

// state is a stage in the life of a ConfigMap. Each is reached at most once.
type state string

const (
	created state = "created"
	updated state = "updated"
	absent  state = ""
)

type change struct {
	name  string
	state state
}

// span is an inclusive range of resource versions.
type span struct{ first, last int64 }

type write struct {
	change
	at span // one version, except for a delete, whose response has none
}

type event struct {
	change
	version int64
}

// history is what the writers and the watcher have observed.
type history struct {
	writes   []write            // acknowledged
	outcomes map[string][]state // of each finished ConfigMap; two if its last write failed
	events   []event
	gaps     []span // what the API server reported as expired, so that the watcher had to list
	position int64  // of the watcher
}

// checkEvents verifies that events came once and in order, and that each write up to the watcher's
// position has one, unless it fell into a gap.
func (h *history) checkEvents() error {
	seen := make(map[change]int64)
	var last int64
	for _, e := range h.events {
		if e.version <= last || seen[e.change] != 0 {
			return fmt.Errorf("event %+v after version %d is repeated or out of order", e, last)
		}
		seen[e.change], last = e.version, e.version
	}
	for _, w := range h.writes {
		overlaps := func(s span) bool { return max(s.first, w.at.first) <= min(s.last, w.at.last) }
		version := seen[w.change]
		if !overlaps(span{version, version}) && w.at.last <= h.position && !slices.ContainsFunc(h.gaps, overlaps) {
			return fmt.Errorf("the watch missed %+v", w)
		}
	}
	return nil
}

// checkObjects verifies outcomes against a list that was requested after they were recorded.
func checkObjects(outcomes map[string][]state, items []object) error {
	stored := make(map[string]state)
	for _, item := range items {
		stored[item.Metadata.Name] = item.Data.State
	}
	for name, possible := range outcomes {
		if !slices.Contains(possible, stored[name]) {
			return fmt.Errorf("an acknowledged write is lost: ConfigMap %s has state %q, want one of %q", name, stored[name], possible)
		}
	}
	return nil
}
