package haproxy

import (
	"context"
	"maps"
	"slices"
	"time"

	"trivet/internal/poolkeys"
)

const (
	// drainTimeout is how long a drain waits for an instance's requests in flight, unless the pool's handover
	// time is longer. It also limits how long a removed instance's requests in flight keep its slot from being
	// freed.
	drainTimeout = time.Minute
	showStat     = "show stat -1 4 -1"
)

// Report is a pool's state in HAProxy.
type Report struct {
	// Applied is the pool revision by which HAProxy routes. Settled is the last applied revision at which Busy
	// was empty.
	Applied, Settled uint64
	// Busy lists the drained instances that have requests in flight, or may have some in a former process that
	// cannot be queried. An instance is no longer listed once its drain has timed out (see drainTimeout).
	Busy []string
	// Moving lists the releasing partitions that have requests in flight. It is nil unless HAProxy
	// holds new requests for such partitions.
	Moving []int
	// Down gives the reason, by instance ID, why a ready instance receives no requests.
	Down map[string]string
}

// usage reads the counts of requests in flight from all HAProxy processes. It caches each process's statistics
// for one round.
type usage struct {
	f     *Follower
	stats map[*tracked]map[string]serverStat
}

func (u *usage) of(ctx context.Context, t *tracked) (map[string]serverStat, error) {
	if u.stats[t] == nil {
		text, err := u.f.query(ctx, t, showStat)
		if err != nil {
			return nil, err
		}
		u.stats[t] = parseStats(text)
	}
	return u.stats[t], nil
}

// query runs a command in one process. A former process that does not respond yields no output.
func (f *Follower) query(ctx context.Context, t *tracked, command string) (string, error) {
	if t != f.processes.current {
		return t.query(command), nil
	}
	replies, err := f.run(ctx, command)
	if err != nil {
		return "", err
	}
	return replies[0].text, replies[0].err()
}

// slotsIn returns the pool's slots in an HAProxy process, and whether that process makes requests wait for an
// owner.
func (p *followed) slotsIn(t *tracked) ([]server, bool) {
	if old := t.pools[p]; old != nil {
		return old.slots, old.holds
	}
	return p.slots, p.holds
}

// busyAddresses returns the addresses with requests in flight. unknown is set if a former process
// cannot be queried.
func (u *usage) busyAddresses(ctx context.Context, p *followed) (busy map[string]bool, unknown bool, _ error) {
	busy = map[string]bool{}
	for _, t := range u.f.processes.all() {
		stats, err := u.of(ctx, t)
		if err != nil {
			return nil, false, err
		}
		unknown = unknown || t != u.f.processes.current && t.session == nil
		slots, _ := p.slotsIn(t)
		for _, s := range slots {
			if stats[p.Name+"/"+s.name].requests > 0 {
				busy[s.address] = true
			}
		}
	}
	return busy, unknown, nil
}

// moving returns the releasing partitions that have requests in flight.
func (u *usage) moving(ctx context.Context, p *followed) ([]int, error) {
	moving := []int{}
	if !p.pool.releasing() {
		return moving, nil
	}
	for _, t := range u.f.processes.all() {
		if _, holds := p.slotsIn(t); !holds {
			continue
		}
		table, err := u.f.query(ctx, t, p.showTable())
		if err != nil {
			return nil, err
		}
		for _, n := range tableKeys(table) {
			if p.pool.Owners[n].State == poolkeys.Releasing {
				moving = append(moving, n)
			}
		}
	}
	slices.Sort(moving)
	return slices.Compact(moving), nil
}

// showTable is the command that lists the partitions with requests in flight.
func (p *followed) showTable() string { return "show table " + p.Name + ":wait data.conn_cur gt 0" }

// report returns the pool's progress, and sets p.polling if a drain or handover is still waiting for requests.
func (u *usage) report(ctx context.Context, p *followed) (r Report, err error) {
	var drained []string
	for id, in := range p.pool.Instances {
		if in.State == "drained" && p.addresses[id] != "" {
			drained = append(drained, id)
		}
	}
	var busy map[string]bool
	var unknown bool
	if len(drained)+len(p.plan.lingering) > 0 {
		if busy, unknown, err = u.busyAddresses(ctx, p); err != nil {
			return r, err
		}
	}
	if p.holds {
		if r.Moving, err = u.moving(ctx, p); err != nil {
			return r, err
		}
	}
	if r.Down, err = u.down(ctx, p); err != nil {
		return r, err
	}
	p.lingering.update(slices.DeleteFunc(slices.Clone(p.plan.lingering), func(address string) bool { return !busy[address] }))
	p.examined = p.plan.lingering
	if p.silent, err = u.silent(ctx, p); err != nil {
		return r, err
	}
	p.finishing.update(slices.DeleteFunc(drained, func(id string) bool { return !unknown && !busy[p.addresses[id]] }))
	for _, id := range slices.Sorted(maps.Keys(p.finishing)) {
		if time.Since(p.finishing[id]) < max(drainTimeout, p.pool.Handover) {
			r.Busy = append(r.Busy, id)
		}
	}
	if len(r.Busy) == 0 {
		p.settled = p.applied
	}
	r.Applied, r.Settled = p.applied, p.settled
	p.polling = len(r.Busy)+len(r.Moving) > 0
	return r, nil
}

// silent returns the addresses of the removed instances with requests in flight whose last health check timed out.
func (u *usage) silent(ctx context.Context, p *followed) (map[string]bool, error) {
	if len(p.lingering) == 0 {
		return nil, nil
	}
	stats, err := u.of(ctx, u.f.processes.current)
	silent := map[string]bool{}
	for _, s := range p.plan.slots {
		if _, busy := p.lingering[s.address]; busy && s.mode == draining && stats[p.Name+"/"+s.name].check == "L7TOUT" {
			silent[s.address] = true
		}
	}
	return silent, err
}

// down returns why ready instances receive no requests.
func (u *usage) down(ctx context.Context, p *followed) (map[string]string, error) {
	reasons := map[string]string{}
	for id, in := range p.pool.Instances {
		i, placed := p.plan.place[id]
		switch {
		case in.State != "ready":
		case p.addresses[id] == "":
			reasons[id] = "its host name is not resolved"
		case !placed:
			reasons[id] = "no free slot"
		case p.plan.slots[i].health != up:
			stats, err := u.of(ctx, u.f.processes.current)
			if err != nil {
				return nil, err
			}
			reasons[id] = "health check failed: " + stats[p.Name+"/"+p.plan.slots[i].name].check
		}
	}
	return reasons, nil
}

// idle reports whether a removed instance's slot can be freed.
func (p *followed) idle(s server) bool {
	since, busy := p.lingering[s.address]
	return slices.Contains(p.examined, s.address) && (!busy || time.Since(since) >= drainTimeout)
}

// addedTimes maps each element of a set to the time when it was added.
type addedTimes map[string]time.Time

func (s *addedTimes) update(members []string) {
	next := make(addedTimes, len(members))
	for _, m := range members {
		if next[m] = (*s)[m]; next[m].IsZero() {
			next[m] = time.Now()
		}
	}
	*s = next
}
