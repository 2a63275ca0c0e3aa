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
	// slots lists all of the backend's slots, in numeric order.
	slots []server
	// place is the slot of each instance that has one, by ID.
	place map[string]int
	// waiting counts the ready instances for which no slot is left.
	waiting int
	// serving counts the ready instances that have a slot.
	serving int
	// lost are the indexes of the healthy slots whose instances vanished without a drain.
	lost []int
	// lingering are the addresses of instances that are gone, but may have requests in flight.
	lingering []string
}

// cutOff reports whether most instances have vanished while healthy. They have then more likely lost
// contact with Trivet than died, and the remaining ones could not take their load.
func (p plan) cutOff() bool { return len(p.lost) > p.serving }

// planSlots assigns instances to slots. Instances missing from addresses are skipped. For a slot without an
// instance, idle reports whether the slot can be freed, and lost whether its instance vanished recently and
// without a drain.
//
// An instance keeps the slot with its address. A ready instance without a slot takes a free one or, failing
// that, the slot of a removed instance.
func planSlots(p *pool, addresses map[string]string, now []server, idle, lost func(server) bool) plan {
	to := plan{slots: slices.Clone(now), place: map[string]int{}}
	oldestFirst := slices.SortedFunc(maps.Keys(p.Instances), func(a, b string) int {
		return cmp.Compare(p.Instances[a].Token, p.Instances[b].Token)
	})
	byAddress := map[string][]string{} // several names can resolve to one address
	for _, id := range oldestFirst {
		if a := addresses[id]; a != "" {
			byAddress[a] = append(byAddress[a], id)
		}
	}
	reserve := func(s server) bool { return s.health == up && lost(s) }
	// Match enabled slots first: a disabled slot may still hold an address that another slot now serves.
	var free, gone []int
	for _, inUse := range []bool{true, false} {
		for i, s := range now {
			if (s.mode != off) != inUse {
				continue
			}
			switch ids := byAddress[s.address]; {
			case len(ids) > 0:
				to.place[ids[0]], byAddress[s.address] = i, ids[1:]
			case s.mode == off:
				free = append(free, i)
			case s.mode == draining && idle(s) && !reserve(s):
				to.slots[i].mode = off
				free = append(free, i)
			default:
				gone = append(gone, i)
			}
		}
	}
	slices.Sort(free)
	// Reuse draining slots last: their requests must finish, while those of a vanished instance are retried
	// elsewhere.
	slices.SortStableFunc(gone, func(a, b int) int {
		return cmp.Compare(bit(now[a].mode == draining), bit(now[b].mode == draining))
	})

	for _, id := range oldestFirst {
		in := p.Instances[id]
		i, placed := to.place[id]
		if !placed {
			switch {
			case in.State != "ready" || addresses[id] == "":
				continue // a draining or unresolved instance gets no new slot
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
			s.mode = ready
			to.serving++
		}
		if s.mode == ready && now[i].mode != ready || now[i].mode == off || s.address != now[i].address {
			s.health = up // the instance has reported itself ready, so do not wait for a health check
		}
	}
	to.lost = slices.DeleteFunc(slices.Clone(gone), func(i int) bool { return !reserve(now[i]) })
	for _, i := range gone {
		if to.cutOff() && reserve(now[i]) || now[i].mode == ready && to.serving == 0 {
			to.slots[i].mode = ready
			continue
		}
		// Disabling the slot would abort requests that HAProxy is about to retry.
		to.slots[i].mode = draining
		to.lingering = append(to.lingering, now[i].address)
	}
	return to
}

// reassigned returns the names of the slots that change their address or are enabled after being off.
func reassigned(now, to []server) map[string]bool {
	names := map[string]bool{}
	for i, s := range to {
		if s.address != now[i].address || now[i].mode == off && s.mode != off {
			names[s.name] = true
		}
	}
	return names
}

func bit(b bool) int {
	if b {
		return 1
	}
	return 0
}

// commandsFor returns the commands that change the slots from their current to the desired state. It enables
// servers before disabling others, so that one is always available.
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
		}
		if s.health != now[i].health {
			change = append(change, set+"health up")
		}
		if s.mode == ready {
			in = append(in, change...)
		} else {
			out = append(out, change...)
		}
	}
	return append(in, out...)
}
