package haproxy

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// plan is the desired state of a backend's slots.
type plan struct {
	// slots are all of them, in their order.
	slots []server
	// place is the slot of each instance that has one, by ID.
	place map[string]int
	// waiting counts the instances that are ready and have none, as there are too few.
	waiting int
	// lingering are slots whose instance is gone, while requests may be in flight.
	lingering []string
}

// planSlots assigns instances to slots. Instances missing from addresses are skipped. idle reports
// whether a draining slot has no requests left.
//
// An instance keeps the slot with its address. A new one takes a free slot or, failing that, the slot
// of a removed instance.
func planSlots(p *pool, addresses map[string]string, now []server, idle func(name string) bool) plan {
	to := plan{slots: slices.Clone(now), place: map[string]int{}}
	byAddress := map[string]string{}
	for id := range p.instances {
		if a := addresses[id]; a != "" {
			byAddress[a] = id
		}
	}
	// Those in use come first: a free slot may still have an address that has moved on.
	var free, gone []int
	for _, inUse := range []bool{true, false} {
		for i, s := range now {
			if (s.mode != off) != inUse {
				continue
			}
			id, there := byAddress[s.address]
			switch _, placed := to.place[id]; {
			case there && !placed:
				to.place[id] = i
			case s.mode == off:
				free = append(free, i)
			case s.mode == draining && idle(s.name):
				to.slots[i].mode = off
				free = append(free, i)
			default:
				gone = append(gone, i)
			}
		}
	}
	slices.Sort(free)
	// A request that was cut off goes elsewhere; those of a drained instance must finish.
	slices.SortStableFunc(gone, func(a, b int) int {
		return cmp.Compare(bit(now[a].mode == draining), bit(now[b].mode == draining))
	})

	serving := false
	eldest := slices.SortedFunc(maps.Keys(p.instances), func(a, b string) int {
		return cmp.Compare(p.instances[a].Token, p.instances[b].Token)
	})
	for _, id := range eldest {
		in := p.instances[id]
		i, placed := to.place[id]
		if !placed {
			switch {
			case in.State != "ready" || addresses[id] == "":
				continue // it needs none any more, or cannot be reached
			case len(free) > 0:
				i, free = free[0], free[1:]
			case len(gone) > 0:
				i, gone = gone[0], gone[1:]
			default:
				to.waiting++
				continue
			}
			to.place[id] = i
		}
		s := &to.slots[i]
		s.address, s.weight, s.mode = addresses[id], max(in.Weight, 1), draining
		if in.State == "ready" {
			s.mode, serving = ready, true
		}
	}
	for _, i := range gone {
		if now[i].mode == ready && serving {
			// Disabling the slot would abort requests that HAProxy is about to retry.
			to.slots[i].mode = draining
		}
		if to.slots[i].mode == draining {
			to.lingering = append(to.lingering, now[i].name)
		}
	}
	return to
}

func bit(b bool) int {
	if b {
		return 1
	}
	return 0
}

// commandsFor returns the commands that change the slots from now to to. It enables servers before
// disabling others, so that one is always available.
func commandsFor(backend string, now, to []server) []string {
	var in, out []string
	for i, s := range to {
		if s == now[i] {
			continue
		}
		set := "set server " + backend + "/" + s.name + " "
		var change []string
		if s.address != now[i].address {
			at := strings.LastIndexByte(s.address, ':')
			change = append(change, set+"addr "+strings.Trim(s.address[:at], "[]")+" port "+s.address[at+1:])
		}
		if s.weight != now[i].weight {
			change = append(change, set+"weight "+strconv.Itoa(s.weight))
		}
		if s.mode != now[i].mode {
			change = append(change, set+"state "+string(s.mode))
			if s.mode == ready {
				// The instance has reported itself ready, so do not wait for a health check.
				change = append(change, set+"health up")
			}
		}
		if s.mode == ready {
			in = append(in, change...)
		} else {
			out = append(out, change...)
		}
	}
	return append(in, out...)
}
