package haproxy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// followed is the synchronization state of one pool and its backend.
type followed struct {
	Backend
	mapFile string // empty if there is no partition map
	pool    pool
	// revision is the revision of the last change to pool that could affect routing, or 0 if nothing is known
	// yet. See Report for applied and settled.
	revision, applied, settled uint64
	// pending is set if HAProxy may be out of date. polling is set while a drain or handover waits for requests
	// in flight.
	pending, polling bool

	// slots, owners and holds mirror HAProxy's state. owners and holds are valid only if loaded is set.
	slots []server
	// owners is the partition map in HAProxy; nil if the configuration does not use the map.
	owners owners
	// holds is set if the configuration makes requests wait for an owner.
	holds, loaded bool

	names names
	// addresses has each instance's IP:PORT, and plan the slot assignment, both as of the revision in applied.
	addresses map[string]string
	plan      plan
	// wanted is the desired partition map. saved is the content of mapFile, or nil if unknown.
	wanted owners
	saved  []byte

	// lost maps the address of each instance that vanished without a drain to the time when its slot was last
	// enabled.
	lost map[string]time.Time
	// deleted is set from the deletion of the pool until it has a ready instance again.
	deleted bool
	// examined lists the addresses of removed instances whose requests in flight were counted. lingering has
	// those with a nonzero count.
	examined  []string
	lingering addedTimes
	// silent has the addresses of removed instances whose last health check timed out.
	silent map[string]bool
	// finishing has the drained instances with requests in flight, by ID.
	finishing addedTimes

	logged logged
}

// load checks that HAProxy has slots for the pool. Unless p.loaded is set, it also reads the pool's map, and
// detects whether the configuration makes requests wait for an owner.
func (f *Follower) load(ctx context.Context, p *followed) error {
	if len(p.slots) == 0 {
		return fmt.Errorf(`%w in HAProxy for the pool %s: its configuration needs "%s" in a backend %s`,
			ErrNoSlots, p.Pool, slotsLine(p.Prefix, "64"), p.Name)
	}
	// HAProxy resets the address of such a slot in a reload, and the configurations that have them send the requests
	// of an owner that is down, with its token, to other instances.
	if p.slots[0].unnamed {
		return fmt.Errorf(`%w in HAProxy for the pool %s: the backend %s has an outdated configuration, which lacks "%s": print it again with --print-config, install it, and reload HAProxy`,
			ErrNoSlots, p.Pool, p.Name, slotsLine(p.Prefix, strconv.Itoa(len(p.slots))))
	}
	if p.loaded {
		return nil
	}
	commands := []string{p.showTable(), "show map"}
	if p.mapFile != "" {
		commands = append(commands, "show map "+p.mapFile)
	}
	replies, err := f.run(ctx, commands...)
	if err != nil {
		return err
	}
	p.owners = nil
	if p.mapFile != "" && !replies[2].refused {
		p.owners = readOwners(replies[2].text)
	}
	p.holds, p.loaded = p.owners != nil && !replies[0].refused, true
	f.logConfiguration(p, loadedMaps(replies[1].text))
	return nil
}

// apply synchronizes one backend with its pool. changed reports whether any slot may have changed.
func (f *Follower) apply(ctx context.Context, p *followed) (changed bool, err error) {
	addresses, err := p.names.lookUp(ctx, p.pool.Instances)
	if err != nil {
		f.Log.Error("cannot resolve instance addresses", "pool", p.Pool, "err", err)
	}
	if p.applied == 0 && p.names.resolving() {
		return false, nil // wait for the first lookups, or slots in use would seem to belong to no instance
	}
	to := planSlots(&p.pool, addresses, p.slots, p.idle, p.isLost)
	commands := commandsFor(p.Name, p.slots, to.slots)
	hung := p.hungAddresses(to)
	if p.holds { // otherwise, their requests would never reach the next owner
		for _, slot := range slotsAt(to.slots, hung) {
			commands = append(commands, "shutdown sessions server "+p.Name+"/"+slot)
		}
	}
	wanted := ownersOf(&p.pool, to, p.holds)
	if err := f.updateMap(ctx, p, p.owners.without(reassigned(p.slots, to.slots))); err != nil {
		return false, err
	}
	if err := f.updateSlots(ctx, p, commands); err != nil {
		return true, err
	}
	if err := f.updateMap(ctx, p, wanted); err != nil {
		return true, err
	}
	for _, t := range f.processes.former {
		t.updateMap(p, addresses)
		t.abortRequests(p, hung)
	}
	p.recordLost(to)
	f.logPlan(p, to)
	p.addresses, p.plan, p.wanted, p.applied = addresses, to, wanted, p.revision
	return len(commands) > 0, nil
}

func (f *Follower) updateSlots(ctx context.Context, p *followed, commands []string) error {
	if len(commands) == 0 {
		return nil
	}
	replies, err := f.run(ctx, commands...)
	if err != nil {
		return err
	}
	for _, r := range replies {
		switch err := r.err(); {
		case err == nil:
		case !strings.Contains(r.command, " weight "):
			return err
		case !p.logged.weightless: // some balancing algorithms do not support weights
			p.logged.weightless = true
			f.Log.Warn("the weights of the instances have no effect", "pool", p.Pool, "err", err)
		}
	}
	return nil
}

// updateMap changes the pool's map in HAProxy to the given entries. It does nothing if the configuration does
// not use the map.
func (f *Follower) updateMap(ctx context.Context, p *followed, to owners) error {
	if p.owners == nil {
		return nil
	}
	commands := p.owners.commandsTo(to, p.mapFile)
	if _, foreign := p.owners[foreignKey]; foreign || len(commands) >= replaceFrom {
		to = maps.Clone(to)
		delete(to, foreignKey)
		if err := f.socket.replaceMap(ctx, p.mapFile, to); err != nil {
			return err
		}
	} else if len(commands) > 0 {
		replies, err := f.run(ctx, commands...)
		for i := 0; err == nil && i < len(replies); i++ {
			err = replies[i].err()
		}
		if err != nil {
			return err
		}
	}
	p.owners = to
	return nil
}

// hungAddresses returns the instances that have left the pool with requests in flight, and are down or have not
// responded to a health check. One timeout is enough, because two can take longer than the pool's TTL.
func (p *followed) hungAddresses(to plan) (addresses []string) {
	for _, s := range to.slots {
		_, busy := p.lingering[s.address]
		if busy && s.mode == draining && (s.health == down || p.silent[s.address]) && slices.Contains(to.lingering, s.address) {
			addresses = append(addresses, s.address)
		}
	}
	return addresses
}

// slotsAt returns the names of the enabled slots that have one of the addresses.
func slotsAt(slots []server, addresses []string) (names []string) {
	for _, s := range slots {
		if s.mode != off && slices.Contains(addresses, s.address) {
			names = append(names, s.name)
		}
	}
	return names
}

// isLost reports whether the instance of a now unassigned slot vanished recently and without a drain. It
// returns false while p.deleted is set. Recently means within two TTLs, because leases that expire for a common
// cause, such as a network partition, do so within one TTL of each other.
func (p *followed) isLost(s server) bool {
	return !p.deleted && (s.mode == ready || time.Since(p.lost[s.address]) < 2*p.pool.TTL)
}

func (p *followed) recordLost(to plan) {
	lost := map[string]time.Time{}
	for _, i := range to.lost {
		address := p.slots[i].address
		if lost[address] = p.lost[address]; p.slots[i].mode == ready {
			lost[address] = time.Now()
		}
	}
	p.lost, p.deleted = lost, p.deleted && to.serving == 0
}
