package haproxy

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// lingerFor is the maximum time that a removed instance keeps its slot for requests in flight.
const lingerFor = time.Minute

// finishWithin is how long a drain waits for the requests that the instance has.
const finishWithin = time.Minute

// followed is the synchronization state of one pool and its backend.
type followed struct {
	Backend
	mapFile  string // empty if there is no partition map
	pool     pool
	revision uint64 // 0: nothing is known of the pool yet
	// pending is set if HAProxy may be out of date.
	pending bool
	slots   []server
	// owners is the map as HAProxy has it; nil where its configuration does not use it.
	owners owners
	// wanted is the desired map. saved is the content of its file, or nil if unknown.
	wanted owners
	saved  []byte
	// lingering maps the slots of removed instances to their deadlines.
	lingering map[string]time.Time
	names     names
	// finishing are the slots of drained instances that have requests, and since when; settled is
	// the last revision at which there were none.
	finishing map[string]time.Time
	settled   uint64
	// told is what was logged of the instances, by ID, and waiting how many had no slot.
	told    map[string]server
	waiting int
	// weightless: HAProxy has refused a weight.
	weightless bool
}

// apply synchronizes one backend with its pool.
func (f *Follower) apply(ctx context.Context, p *followed) error {
	addresses, err := p.names.lookUp(ctx, p.pool.instances)
	if err != nil {
		f.Log.Error("cannot resolve instance addresses; those instances receive no requests", "pool", p.Pool, "err", err)
	}
	to := planSlots(&p.pool, addresses, p.slots, p.idle)
	owners := ownersOf(&p.pool, to)
	commands := commandsFor(p.Name, p.slots, to.slots)
	if p.owners != nil {
		changes, whole := p.owners.commandsTo(owners, p.mapFile)
		commands = append(commands, changes...)
		if whole {
			if err := f.socket.replaceMap(ctx, p.mapFile, owners); err != nil {
				return err
			}
		}
	}
	drained := p.drained(to)
	asks := len(to.lingering)+len(drained) > 0
	if asks {
		// Query all backends, because a name could also match a frontend.
		commands = append(commands, "show stat -1 4 -1")
	}
	// The resulting state is the basis for the next update.
	commands = append(commands, "show servers state")
	from, replies, err := f.socket.run(ctx, commands...)
	switch {
	case err != nil:
		return err
	case from.pid != f.process.pid:
		return fmt.Errorf("%s: %w", f.Socket, errRestarted)
	}
	for _, r := range replies {
		switch err := r.err(); {
		case err == nil:
		case strings.Contains(r.command, " weight "):
			// Some balancing algorithms do not support weights.
			if !p.weightless {
				f.Log.Warn("the weights of the instances have no effect", "pool", p.Pool, "err", err)
			}
			p.weightless = true
		default:
			return err
		}
	}
	f.states = replies[len(replies)-1].text
	if p.slots, err = serversOf(f.states, p.Name, p.Prefix); err != nil {
		return err
	}
	if p.wanted = owners; p.owners != nil {
		p.owners = owners
	}
	var sessions map[string]int
	if asks {
		sessions = sessionsOf(replies[len(replies)-2].text, p.Name)
	}
	p.linger(to.lingering, sessions)
	p.finish(drained, sessions)
	f.tell(p, to)
	p.pending = false
	return nil
}

// drained returns the slots of the instances that have no partition any more and are about to end.
func (p *followed) drained(to plan) (slots []string) {
	for id, i := range to.place {
		if p.pool.instances[id].State == "drained" {
			slots = append(slots, to.slots[i].name)
		}
	}
	return slots
}

// finish tracks drained instances with requests in flight. A drain is acknowledged only after they
// complete, so the service needs no graceful shutdown of its own.
func (p *followed) finish(slots []string, sessions map[string]int) {
	before := p.finishing
	p.finishing = map[string]time.Time{}
	busy := false
	for _, name := range slots {
		if sessions[name] == 0 {
			continue
		}
		since, known := before[name]
		if !known {
			since = time.Now()
		}
		p.finishing[name] = since
		busy = busy || time.Since(since) < finishWithin
	}
	if !busy {
		p.settled = p.revision
	}
}

// linger updates the deadlines of removed instances' slots from their request counts.
func (p *followed) linger(slots []string, sessions map[string]int) {
	before := p.lingering
	p.lingering = map[string]time.Time{}
	for _, name := range slots {
		until, known := before[name]
		switch {
		case sessions[name] == 0:
			until = time.Time{}
		case !known:
			until = time.Now().Add(lingerFor)
		}
		p.lingering[name] = until
	}
}

// idle reports whether a lingering slot can be freed.
func (p *followed) idle(name string) bool {
	until, known := p.lingering[name]
	return known && !time.Now().Before(until)
}

// tell logs instance changes and slot shortages.
func (f *Follower) tell(p *followed, to plan) {
	for id, i := range to.place {
		if now := to.slots[i]; p.told[id] != now {
			f.Log.Info("instance", "pool", p.Pool, "id", id, "address", now.address, "server", p.Name+"/"+now.name, "state", now.mode, "weight", now.weight)
		}
	}
	told := make(map[string]server, len(to.place))
	for id, i := range to.place {
		told[id] = to.slots[i]
	}
	for id, was := range p.told {
		if _, there := told[id]; !there {
			slot := slices.IndexFunc(to.slots, func(s server) bool { return s.name == was.name })
			f.Log.Info("instance", "pool", p.Pool, "id", id, "address", was.address, "server", p.Name+"/"+was.name, "state", "gone", "slot", to.slots[slot].mode)
		}
	}
	p.told = told
	if to.waiting != p.waiting && to.waiting > 0 {
		f.Log.Error("too few slots for all instances: increase the count in server-template and reload HAProxy",
			"pool", p.Pool, "backend", p.Name, "slots", len(to.slots), "without", to.waiting, "needed", len(to.slots)+to.waiting)
	}
	p.waiting = to.waiting
}

// save writes the map and state files if they have changed.
func (f *Follower) save(p *followed) error {
	if p.mapFile != "" {
		if file := p.wanted.file(); p.saved == nil || !bytes.Equal(file, p.saved) {
			if err := writeFile(p.mapFile, file); err != nil {
				return err
			}
			p.saved = file
		}
	}
	if f.StateFile == "" {
		return nil
	}
	if s := withoutAges(f.states); s != f.saved {
		if err := writeFile(f.StateFile, []byte(f.states+"\n")); err != nil {
			return err
		}
		f.saved = s
	}
	return nil
}
