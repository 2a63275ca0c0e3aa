package haproxy

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// plan is how the slots of a backend are to be.
type plan struct {
	// slots are all of them, in their order.
	slots []server
	// place is the slot of each instance that has one, by id.
	place map[string]int
	// waiting counts the instances that are ready and have none, as there are too few.
	waiting int
	// lingering are slots whose instance is gone, while requests may be under way.
	lingering []string
}

// planSlots decides which slot is for which instance. addresses are the instances', as IP:PORT,
// by id; one that is missing cannot be placed. idle says of a slot that is drained that its
// requests are over.
//
// An instance stays where its address is. One that comes takes a slot that is free or, where
// there is none, that of one which is gone.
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
			// HAProxy is about to send again what the instance broke off, if it is dead. To turn the
			// slot off would break that off as well.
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

// commandsFor turns slots from what they are into what they are to be. Those that get requests
// come first, so that there is always somebody who does.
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
				// It has said itself that it serves: a first check that is late proves nothing.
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
