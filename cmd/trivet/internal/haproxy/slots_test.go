package haproxy

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/poolkeys"
)

// slotsOf builds consecutive slots from "IP:PORT mode" strings.
func slotsOf(texts ...string) []server {
	var slots []server
	for i, text := range texts {
		s := server{name: fmt.Sprint("s", i+1), weight: 1}
		fmt.Sscan(text, &s.address, &s.mode)
		slots = append(slots, s)
	}
	return slots
}

func never(server) bool { return false }

func TestPlanSlots(t *testing.T) {
	const a, b, c = "10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"
	for _, tt := range []struct {
		name      string
		now, to   []server
		instances string // "ADDRESS STATE …", oldest first
		waiting   int
	}{
		{"the first free slots are taken", slotsOf("0:1 maint", "0:1 maint", "0:1 maint"), slotsOf(a+" ready", b+" ready", "0:1 maint"), a + " ready " + b + " ready", 0},
		{"who has a slot stays there", slotsOf("0:1 maint", a+" ready"), slotsOf(b+" ready", a+" ready"), b + " ready " + a + " ready", 0},
		{"a restart gets its slot back", slotsOf("0:1 maint", a+" maint"), slotsOf("0:1 maint", a+" ready"), a + " ready", 0},
		{"an address that moved on", slotsOf(a+" maint", a+" ready"), slotsOf(a+" maint", a+" ready"), a + " ready", 0},
		{"one that drains", slotsOf(a+" ready", b+" ready"), slotsOf(a+" drain", b+" ready"), a + " draining " + b + " ready", 0},
		{"one that drains needs no new slot", slotsOf("0:1 maint"), slotsOf("0:1 maint"), a + " draining", 0},
		{"one that vanished", slotsOf(a+" ready", b+" ready"), slotsOf(a+" drain", b+" ready"), b + " ready", 0},
		{"all vanished", slotsOf(a+" ready", b+" ready"), slotsOf(a+" ready", b+" ready"), "", 0},
		{"all vanished but one that drains", slotsOf(a+" ready", b+" ready"), slotsOf(a+" ready", b+" drain"), b + " draining", 0},
		{"a drained one lingers", slotsOf(a+" drain", b+" ready"), slotsOf(a+" drain", b+" ready"), b + " ready", 0},
		{"its slot is taken last", slotsOf(a+" drain", b+" ready", "0:1 maint"), slotsOf(a+" drain", b+" ready", c+" ready"), b + " ready " + c + " ready", 0},
		{"its slot is taken where there is no other", slotsOf(a+" drain", b+" ready"), slotsOf(c+" ready", b+" ready"), b + " ready " + c + " ready", 0},
		{"too few", slotsOf("0:1 maint"), slotsOf(a + " ready"), a + " ready " + b + " ready " + c + " ready", 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p, addresses := poolOf(tt.instances)
			to := planSlots(p, addresses, tt.now, func(server) bool { return false }, never)
			require.Equal(t, tt.to, to.slots)
			require.Equal(t, tt.waiting, to.waiting)
		})
	}
	p, addresses := poolOf(b + " ready")
	to := planSlots(p, addresses, slotsOf(a+" drain", b+" ready"), func(server) bool { return true }, never)
	require.Equal(t, slotsOf(a+" maint", b+" ready"), to.slots, "it lingers no longer")
}

func poolOf(instances string) (*pool, map[string]string) {
	p, addresses := &pool{poolkeys.View{Instances: map[string]poolkeys.Instance{}}}, map[string]string{}
	for token := uint64(1); instances != ""; token++ {
		var in poolkeys.Instance
		fmt.Sscan(instances, &in.Address, &in.State)
		instances = instances[min(len(instances), len(in.Address)+len(in.State)+2):]
		in.Token, in.Weight = token, 1
		id := fmt.Sprint("i", token)
		p.Instances[id], addresses[id] = in, in.Address
	}
	return p, addresses
}

// A removed instance's slot becomes free once it has no requests in flight, or after drainTimeout.
func TestSlotIsFreedWhenIdleOrAfterTheDrainTimeout(t *testing.T) {
	p := &followed{}
	busy, quiet := server{address: "a"}, server{address: "b"}
	require.False(t, p.idle(quiet), "its requests were not counted yet")
	p.examined = []string{"a", "b"}
	p.lingering.update([]string{"a"})
	require.False(t, p.idle(busy))
	require.True(t, p.idle(quiet))
	p.lingering["a"] = time.Now().Add(-drainTimeout)
	p.lingering.update([]string{"a"})
	require.True(t, p.idle(busy))
}

// After any history, each ready instance has its own slot unless none is left, no instance changes slots, and
// planning is idempotent.
func TestSlotPlansOfRandomPoolsAreStableAndIdempotent(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		slots := make([]server, 1+r.IntN(8))
		for i := range slots {
			slots[i] = server{name: fmt.Sprint("s", i+1), address: "127.0.0.1:1", weight: 1, mode: off}
		}
		p, addresses := poolOf("")
		for step := range 60 {
			id := fmt.Sprint("i", r.IntN(12))
			switch in, there := p.Instances[id]; {
			case !there:
				addresses[id] = fmt.Sprintf("10.0.0.%d:1", r.IntN(12))
				for other, a := range addresses {
					if other != id && a == addresses[id] {
						delete(p.Instances, other)
						delete(addresses, other)
					}
				}
				p.Instances[id] = poolkeys.Instance{State: "ready", Weight: 1 + r.IntN(3), Token: uint64(step)}
			case in.State == "ready" && r.IntN(2) == 0:
				in.State = "draining"
				p.Instances[id] = in
			default:
				delete(p.Instances, id)
				delete(addresses, id)
			}
			idle := r.IntN(2) == 0
			to := planSlots(p, addresses, slots, func(server) bool { return idle }, never)
			readyOnes, placed, used := 0, 0, map[int]bool{}
			for id, in := range p.Instances {
				i, ok := to.place[id]
				if in.State == "ready" {
					readyOnes++
				}
				if !ok {
					continue
				}
				require.False(t, used[i], "seed %d, step %d: two instances in a slot", seed, step)
				used[i] = true
				require.Equal(t, addresses[id], to.slots[i].address)
				require.Equal(t, in.State == "ready", to.slots[i].mode == ready)
				if in.State == "ready" {
					placed++
				}
			}
			require.Equal(t, readyOnes, placed+to.waiting)
			if to.waiting > 0 {
				require.Len(t, used, len(slots), "seed %d, step %d: one waits, and there is a slot", seed, step)
			}
			for i, s := range slots {
				if _, there := p.Instances[idAt(addresses, s.address)]; there && s.mode != off {
					require.Equal(t, s.address, to.slots[i].address, "seed %d, step %d: it had to move", seed, step)
				}
			}
			again := planSlots(p, addresses, to.slots, func(server) bool { return false }, never)
			require.Equal(t, to.slots, again.slots, "seed %d, step %d", seed, step)
			slots = to.slots
		}
	}
}

func idAt(addresses map[string]string, address string) string {
	for id, a := range addresses {
		if a == address {
			return id
		}
	}
	return ""
}
