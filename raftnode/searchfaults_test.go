package raftnode

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memnet"
)

// harm says what a fault leaves of a member. The zero value is a member that can only be expected to know its state.
type harm struct {
	// recovers: it must become as good as the others.
	recovers bool
	// catchesUp: it may be unready, but must keep up with the log.
	catchesUp bool
	// mayStop: it is killed, or may take itself out of service.
	mayStop bool
}

// A fault is injected while its caller holds the member's machine.
var faults = map[string]func(r *search, id string) harm{
	"kill": func(r *search, id string) harm {
		r.powerOff(id)
		return harm{mayStop: true}
	},
	"lost host": func(r *search, id string) harm {
		r.net.Freeze(id, true)
		r.isolate(append(r.struckBefore(), id)...)
		r.powerOff(id)
		r.onRepair(func() { r.net.Freeze(id, false) })
		return harm{mayStop: true}
	},
	"freeze": func(r *search, id string) harm {
		r.net.Freeze(id, true)
		r.onRepair(func() { r.net.Freeze(id, false) })
		return harm{}
	},
	"silent connection": (*search).silenceConnection,
	"black hole": func(r *search, id string) harm {
		r.shape(id, memnet.Shape{MTU: 1400})
		return harm{}
	},
	"slow link": func(r *search, id string) harm {
		if r.rnd.Intn(2) == 0 {
			loads, followers := 3, r.voters+r.replicas-1
			if r.operation == "join" {
				followers++
			}
			if id == r.ledAtStrike && followers == loads {
				// A link that carries exactly the load of all followers delays no commit, so the leader stays. But it has no
				// bandwidth left for a follower to catch up.
				loads++
			}
			r.shape(id, memnet.Shape{Rate: loads * r.loadRate()})
			return harm{catchesUp: true}
		}
		r.shape(id, memnet.Shape{Rate: r.loadRate() / 3})
		return harm{}
	},
	"slow disk": func(r *search, id string) harm {
		r.delayDisk(id, func() time.Duration { return r.scaled(200 * time.Millisecond) })
		return harm{catchesUp: true}
	},
	"stalling disk": func(r *search, id string) harm {
		began, stall := time.Now(), r.scaled(700*time.Millisecond)
		r.delayDisk(id, func() time.Duration { return max(time.Millisecond, stall-time.Since(began)%(3*stall)) })
		return harm{catchesUp: true}
	},
	"hung disk": func(r *search, id string) harm {
		r.allowErrors(id, loggedStuck, loggedDiskStall, loggedDiskTimeout)
		r.onRepair(r.hangDisk(id))
		return harm{mayStop: true}
	},
	"new address": (*search).move,
}

var faultNames = []string{
	"kill", "lost host", "freeze", "silent connection", "black hole", "slow link", "slow link", "slow disk", "stalling disk", "hung disk", "new address",
}

// strike waits for the operation to begin, and injects the fault at a random moment of it.
func (r *search) strike() {
	op, ok := <-r.begun
	require.True(r.t, ok, "the operation did not begin")
	leader := r.leader().ID()
	r.ledAtStrike = leader
	time.Sleep(time.Duration(r.rnd.Intn(int(op.takes)))) // virtual
	close(r.struck)
	victims := []string{oneOf(r.rnd, leader, leader, op.subject, oneOf(r.rnd, r.in()...))}
	if r.voters == 5 && r.operation != "removal" && r.rnd.Intn(2) == 0 {
		victims = slices.Compact(append(victims, oneOf(r.rnd, r.in()...)))
		if r.fault == "slow link" && slices.Contains(victims, leader) && !slices.Contains(victims, op.subject) && r.hasLimitedLink(op.subject) {
			// With slow links on three of five voters, no quorum is much faster than the leader, so it would keep leading.
			victims = victims[:1]
		}
	}
	for _, id := range victims {
		r.onMachine(id, func() {
			r.mu.Lock()
			r.victims[id] = harm{mayStop: true} // until the fault says more
			r.mu.Unlock()
			h := faults[r.fault](r, id)
			r.mu.Lock()
			r.victims[id] = h
			r.mu.Unlock()
		})
	}
	r.note("the fault struck %v; %s led, and the operation concerns %s", victims, leader, op.subject)
}

func (r *search) struckBefore() (ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id := range r.victims {
		ids = append(ids, id)
	}
	return ids
}

func (r *search) harmOf(id string) harm {
	r.mu.Lock()
	defer r.mu.Unlock()
	if h, ok := r.victims[id]; ok {
		return h
	}
	return harm{recovers: true}
}

func (r *search) onMachine(id string, f func()) {
	r.machines[id] <- struct{}{}
	defer func() { <-r.machines[id] }()
	f()
}

func (r *search) onRepair(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.repairs = append(r.repairs, f)
}

func (r *search) takeRepairs() (repairs []func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	repairs, r.repairs = r.repairs, nil
	return repairs
}

func (r *search) repair() {
	for _, f := range r.takeRepairs() {
		f()
	}
	r.heal()
}

func (r *search) shape(id string, s memnet.Shape) {
	r.net.Shape(id, s)
	r.onRepair(func() { r.net.Shape(id, memnet.Shape{}) })
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rates[id] = s.Rate
}

func (r *search) hasLimitedLink(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rates[id] > 0
}

func (r *search) delayDisk(id string, delay func() time.Duration) {
	r.onDisk(id, func(d *simDisk) { d.Delay = delay })
	r.onRepair(func() { r.delaySyncs(id, time.Millisecond) })
}

func (s *sim) hangDisk(id string) (release func()) {
	d, hang := s.members[id].disk, make(chan struct{})
	d.Mu.Lock()
	defer d.Mu.Unlock()
	d.Hang = hang
	return func() {
		d.Mu.Lock()
		defer d.Mu.Unlock()
		d.Hang = nil
		close(hang)
	}
}

// stallAllDisks is a stall of storage that all members share.
func (s *sim) stallAllDisks(d time.Duration) {
	for _, id := range s.in() {
		defer s.hangDisk(id)()
	}
	time.Sleep(d) // virtual
}

// silenceConnection is a firewall that forgets one connection: any, or one that is in use.
func (r *search) silenceConnection(id string) harm {
	if streams := r.net.Streams(id); len(streams) > 0 && r.rnd.Intn(3) == 0 {
		oneOf(r.rnd, streams...).Silence()
		return harm{recovers: true}
	}
	var writes atomic.Int64
	writes.Store(int64(1 + r.rnd.Intn(8)))
	r.net.Mu.Lock()
	defer r.net.Mu.Unlock()
	r.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
		if (c.Local == id || c.Remote == id) && writes.Add(-1) == 0 {
			c.Silence()
		}
		return memnet.Delivered
	}
	return harm{recovers: true}
}

func (r *search) move(id string) harm {
	if n := r.node(id); n != nil && n.store.Index() > 0 && n.Err() == nil { // or it is joining, or was removed
		r.moveHost(id)
	}
	return harm{recovers: true}
}

// moveHost restarts a member on another host. Its old one vanishes without closing a connection.
func (s *sim) moveHost(id string) {
	for _, c := range s.net.Streams(id) {
		c.Silence()
	}
	s.crash(id)
	const nowhere = "nowhere"
	m := s.members[id]
	s.net.ListenAt(nowhere, m.at)
	s.net.Set(append([]string{nowhere}, s.ids...), func(_, to string) bool { return to == nowhere })
	m.at = "x" + m.at
	s.start(id)
}
